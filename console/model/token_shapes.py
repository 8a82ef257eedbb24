"""Recognition of access tokens by their form: a prefix that their maker publishes, or random characters."""

from __future__ import annotations

import re
from itertools import pairwise

# Prefix of a kind of token: minimum number of characters after it. Makers publish the prefixes for secret scanners.
_MIN_LENGTH_BY_PREFIX = {
    "sk-ant-": 6, "sk-proj-": 8, "sk-or-": 8, "sk-": 16, "pplx-": 16, "gsk_": 16, "xai-": 16, "hf_": 16, "r8_": 16,
    "ghp_": 16, "gho_": 16, "ghu_": 16, "ghs_": 16, "ghr_": 16, "github_pat_": 16,
    "glpat-": 12, "gldt-": 12, "glft-": 12, "glrt-": 12, "glsoat-": 12, "glcbt-": 12, "glptt-": 12, "glimt-": 12,
    "glagent-": 12, "gloas-": 12, "glffct-": 12, "GR1348941": 12,
    "xoxa-": 8, "xoxb-": 8, "xoxc-": 8, "xoxd-": 8, "xoxe-": 8, "xoxe.": 8, "xoxo-": 8, "xoxp-": 8, "xoxr-": 8,
    "xoxs-": 8, "xapp-": 8, "xwfp-": 8,
    "AKIA": 12, "ASIA": 12, "ABIA": 12, "ACCA": 12, "AIza": 20, "ya29.": 12, "GOCSPX-": 12,
    "npm_": 20, "pypi-": 20, "rubygems_": 16, "dckr_pat_": 12, "dckr_oat_": 12,
    "dop_v1_": 16, "doo_v1_": 16, "dor_v1_": 16, "dapi": 30, "dp.pt.": 12, "dp.st.": 12,
    "sk_live_": 12, "sk_test_": 12, "rk_live_": 12, "rk_test_": 12, "whsec_": 12, "SG.": 20, "key-": 28,
    "shpat_": 16, "shpca_": 16, "shppa_": 16, "shpss_": 16, "sq0atp-": 16, "sq0csp-": 16,
    "hvs.": 12, "hvb.": 12, "hvr.": 12, "glsa_": 16, "glc_": 16, "sntrys_": 16, "sntryu_": 16,
    "lin_api_": 16, "figd_": 16, "PMAK-": 16, "NRAK-": 16, "NRII-": 16, "ATATT3": 16, "ATCTT3": 16, "ATBB": 24,
    "tskey-": 12, "pul-": 30, "AGE-SECRET-KEY-1": 20, "sbp_": 16, "ntn_": 30, "AC": 32, "SK": 32,
}  # fmt: skip


def _build_branch(prefix: str, least: int) -> str:
    body = "[0-9a-f]" if prefix in ("AC", "SK", "key-") else r"[\w.=~+/-]"
    return f"{re.escape(prefix)}{body}{{{least},}}+"


# Shorter words are not compared with every prefix. The shortest JSON Web Token below has 11 characters.
_MIN_TOKEN_LENGTH = min(11, *(len(prefix) + least for prefix, least in _MIN_LENGTH_BY_PREFIX.items()))
# A token begins where a word begins and is matched whole, so every character is read a limited number of times.
TOKEN_PATTERN = re.compile(
    rf"(?<![A-Za-z0-9])(?=[\w.=~+/:-]{{{_MIN_TOKEN_LENGTH}}})(?:"
    + "|".join(_build_branch(p, n) for p, n in sorted(_MIN_LENGTH_BY_PREFIX.items(), key=lambda item: -len(item[0])))
    + r"|eyJ[\w=-]{8,}+(?:\.[\w=-]*+){0,4}"  # a JSON Web Token, or other Base64 of a text that begins with {"
    + r"|[0-9]{8,10}:[\w-]{30,}+)"  # a Telegram bot's token
)
_MIN_RANDOM_LENGTH = 20  # characters of a token without a known prefix
_UNBROKEN_RUN = re.compile(rf"(?<![A-Za-z0-9+/_=-])[A-Za-z0-9+/_-]{{{_MIN_RANDOM_LENGTH},}}+={{0,2}}+")
_DIGEST_PREFIX = re.compile(r"(?i)(?:sha\d{1,3}|md5)[:-]$")  # before a fingerprint
_SPELLED_WORD = re.compile(r"[a-z]{3,}+")


def _is_random(run: str) -> bool:
    """Return whether upper case, lower case and digits are mixed as in a random text; names, paths and ids are not."""
    parts = run.split("/")
    if sum(part.isalpha() and part.islower() for part in parts) > 1:  # a path, which may end in a token
        return any(_is_random(part) for part in parts)
    kinds = "".join("d" if c.isdigit() else "u" if c.isupper() else "l" for c in run if c.isalnum())
    if len(run) < _MIN_RANDOM_LENGTH or min(kinds.count("u"), kinds.count("l"), 3 * kinds.count("d")) < 3:
        return False
    spelled = sum(len(word) for word in _SPELLED_WORD.findall(run))
    changes = sum(a != b for a, b in pairwise(kinds))
    return spelled < len(run) * 0.5 and changes > len(run) * 0.27  # random Base64: 0.2 and 0.55 on average


def hide_tokens(text: str, replacement: str) -> str:
    """Return the text with every token in it replaced."""

    def redact_random(match: re.Match[str]) -> str:
        before = text[max(0, match.start() - 8) : match.start()]
        return replacement if _is_random(match[0]) and not _DIGEST_PREFIX.search(before) else match[0]

    return _UNBROKEN_RUN.sub(redact_random, TOKEN_PATTERN.sub(replacement, text))
