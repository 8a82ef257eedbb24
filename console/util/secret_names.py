"""Detection of secrets by name, such as `DB_PASS`, and of access tokens by vendor prefix."""

import re
from functools import lru_cache
from itertools import pairwise
from string import ascii_lowercase, ascii_uppercase, digits

# Minimum number of characters after each token prefix. Vendors publish these prefixes for secret scanners.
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


def _build_branch(prefix: str, min_length: int) -> str:
    """Return the regular expression for tokens with this prefix.

    Prefixes that also occur in ordinary text match only if hexadecimal digits follow, to avoid false positives.
    """
    body = "[0-9a-f]" if prefix in ("AC", "SK", "key-") else r"[\w.=~+/-]"
    return f"{re.escape(prefix)}{body}{{{min_length},}}+"


# Shorter words skip the prefix comparison. The shortest JSON Web Token that the pattern matches has 11 characters.
_MIN_TOKEN_LENGTH = min(11, *(len(prefix) + min_length for prefix, min_length in _MIN_LENGTH_BY_PREFIX.items()))
_PREFIXES_LONGEST_FIRST = sorted(_MIN_LENGTH_BY_PREFIX, key=len, reverse=True)
# Tokens start at a word boundary and are matched possessively, so each character is scanned a bounded number of times.
TOKEN_PATTERN = re.compile(
    rf"(?<![A-Za-z0-9])(?=[\w.=~+/:-]{{{_MIN_TOKEN_LENGTH}}})(?:"
    + "|".join(_build_branch(prefix, _MIN_LENGTH_BY_PREFIX[prefix]) for prefix in _PREFIXES_LONGEST_FIRST)
    + r"|eyJ[\w=-]{8,}+(?:\.[\w=-]*+){0,4}"  # a JSON Web Token, or other Base64-encoded text that starts with {"
    + r"|[0-9]{8,10}:[\w-]{30,}+)"  # a Telegram bot token
)
_MIN_RANDOM_LENGTH = 20  # minimum length of a token without a known prefix
_UNBROKEN_RUN = re.compile(rf"(?<![A-Za-z0-9+/_=-])[A-Za-z0-9+/_-]{{{_MIN_RANDOM_LENGTH},}}+={{0,2}}+")
_DIGEST_PREFIX = re.compile(r"(?i)(?:sha\d{1,3}|md5)[:-]$")  # precedes a digest, which is not a secret
_MAX_DIGEST_PREFIX_LENGTH = 8
_SPELLED_WORD = re.compile(r"[a-z]{3,}+")
_MIN_LETTERS_PER_CASE = 3
_MAX_SPELLED_SHARE = 0.5  # share of characters in lowercase words; 0.2 on average in random Base64
_MIN_CHANGE_SHARE = 0.27  # share of characters whose class differs from the previous one; 0.55 in random Base64
# Maps digits to `d`, uppercase letters to `u` and lowercase letters to `l`, and drops the other characters of a run.
_CHARACTER_CLASSES = str.maketrans(digits + ascii_uppercase + ascii_lowercase, "d" * 10 + "u" * 26 + "l" * 26, "+/_=-")


def _is_random(run: str) -> bool:
    """Return whether letter case and digits are mixed as in a random string, unlike in names, paths and IDs."""
    if run.translate(_CHARACTER_CLASSES).count("u") < _MIN_LETTERS_PER_CASE:  # as in most hashes and IDs
        return False
    parts = run.split("/")
    if sum(part.isalpha() and part.islower() for part in parts) > 1:  # a path, which may end in a token
        return any(_is_random(part) for part in parts)
    classes = run.translate(_CHARACTER_CLASSES)
    if len(run) < _MIN_RANDOM_LENGTH or "d" not in classes:
        return False
    if classes.count("l") < _MIN_LETTERS_PER_CASE:
        return False
    spelled_length = sum(len(word) for word in _SPELLED_WORD.findall(run))
    class_changes = sum(previous != current for previous, current in pairwise(classes))
    return spelled_length < len(run) * _MAX_SPELLED_SHARE and class_changes > len(run) * _MIN_CHANGE_SHARE


def hide_tokens(text: str, replacement: str) -> str:
    """Replace all access tokens in the text."""
    # Tokens contain no whitespace, so it is enough to scan the long words of prose.
    long_words = " ".join([word for word in text.split() if len(word) >= _MIN_TOKEN_LENGTH])
    if not long_words or _replace_tokens(long_words, replacement) == long_words:
        return text
    return _replace_tokens(text, replacement)


def _replace_tokens(text: str, replacement: str) -> str:
    def redact_random(match: re.Match[str]) -> str:
        before = text[max(0, match.start() - _MAX_DIGEST_PREFIX_LENGTH) : match.start()]
        return replacement if _is_random(match[0]) and not _DIGEST_PREFIX.search(before) else match[0]

    return _UNBROKEN_RUN.sub(redact_random, TOKEN_PATTERN.sub(replacement, text))


# Substrings that mark a name as secret, with or without surrounding separators.
_SECRET_STEMS = (
    "password", "passwd", "passphrase", "secret", "credential", "apikey", "accesskey", "privatekey", "signingkey",
    "encryptionkey", "requirepass", "masterauth", "authtoken", "accesstoken", "sharedkey", "accountkey",
    "connectionstring", "amzsignature",
)  # fmt: skip
# Words that mark a name as secret only if they appear as a whole word.
_SECRET_WORDS = frozenset({
    "auth", "authorization", "bearer", "cookie", "cookies", "cred", "creds", "jwt", "kennwort", "otp", "pass",
    "passcode", "passw", "passwort", "pat", "pin", "pw", "pwd", "sig", "token", "tokens",
})  # fmt: skip
# Words that mark a following `key` as secret. Most other keys are data keys.
_SECRET_KEY_WORDS = frozenset({
    "access", "account", "admin", "aes", "api", "app", "application", "auth", "cipher", "client", "crypto", "deploy",
    "encrypt", "encryption", "function", "hmac", "host", "jwt", "licence", "license", "master", "private", "root",
    "rsa", "secret", "service", "session", "shared", "sign", "signing", "ssh", "storage", "subscription", "user",
    "webhook",
})  # fmt: skip
_DATA_KEY_WORDS = frozenset({
    "any", "begin", "cache", "cur", "current", "encoded", "end", "first", "foreign", "from", "group", "hot", "index",
    "last", "left", "lower", "max", "min", "next", "partition", "prev", "previous", "primary", "public", "raft",
    "range", "raw", "record", "region", "right", "row", "sort", "split", "start", "table", "to", "upper",
})  # fmt: skip
# Final words of names that refer to metadata about a secret rather than to the secret itself.
_METADATA_WORDS = frozenset({
    "age", "alg", "algorithm", "bucket", "count", "dir", "directory", "disabled", "domain", "enable", "enabled",
    "endpoint", "error", "errors", "expiration", "expired", "expires", "expiry", "field", "file", "filename",
    "header", "helper", "kind", "len", "length", "limit", "limits", "method", "mode", "name", "names", "path",
    "plugin", "policy", "provider", "rate", "realm", "ref", "required", "scheme", "size", "source", "status",
    "timeout", "total", "ttl", "type", "uri", "url", "used", "version",
})  # fmt: skip
# The shell's working directory variables, and etcd's identifier for a new cluster.
_HARMLESS_NAMES = frozenset(("PWD", "OLDPWD", "initial-cluster-token"))
# Words that may follow a secret word, as in `token_prod`.
_QUALIFIER_WORDS = frozenset(("value", "prod", "production", "dev", "test", "staging", "new", "old", "string"))
# First words of names that hold a token count, such as `max_tokens`.
_TOKEN_COUNT_WORDS = frozenset(("max", "min", "num", "input", "output", "prompt", "completion"))
_WORD_PATTERN = re.compile(r"[A-Z]{2,}(?![a-z])|[A-Z]?[a-z]+|[A-Z]+")
MAX_NAME_LENGTH = 120  # only this many trailing characters of a name are examined

_DROP_SEPARATORS = str.maketrans("", "", "_-. $")


@lru_cache(maxsize=4096)
def is_secret_name(name: str) -> bool:
    """Return whether a variable, field, flag or header with this name holds a secret."""
    name = name[-MAX_NAME_LENGTH:]
    words = [word.lower() for word in _WORD_PATTERN.findall(name)]
    if not words or name in _HARMLESS_NAMES:
        return False
    last_word = words[-1]
    is_token_count = last_word == "tokens" and words[0] in _TOKEN_COUNT_WORDS
    if last_word in _METADATA_WORDS or is_token_count:
        return False

    squashed_name = name.translate(_DROP_SEPARATORS).lower()
    if any(stem in squashed_name for stem in _SECRET_STEMS):
        return True

    previous_word = words[-2] if len(words) > 1 else ""
    if last_word in ("key", "keys"):
        if previous_word in _SECRET_KEY_WORDS:
            return True
        # An environment variable such as `STRIPE_KEY` is a secret unless it names a data key.
        return name.isupper() and previous_word != "" and previous_word not in _DATA_KEY_WORDS
    if last_word in _QUALIFIER_WORDS:
        return previous_word in _SECRET_WORDS
    return last_word in _SECRET_WORDS
