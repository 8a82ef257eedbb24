"""Reviews pull requests that change a Compose file, an experiment, or the console settings.

The review runs the same checks as `ask --mode review`, without a model. Each pull request gets one comment, which is
updated when commits are added.
"""

import base64
import re
from collections.abc import Iterable, Iterator, Mapping
from string.templatelib import Template
from typing import Any
from urllib.parse import quote

from msgspec import Struct

from console.extras.advisor.checks import diff_file, format_weaknesses
from console.extras.advisor.file_facts import FileKind, UnsupportedFileError, review_file
from console.model.incidents.diagnosis import AttachedFile
from console.settings import GitHubSettings
from console.util.finite_number import parse_int
from console.util.http.web_api import ApiError
from console.util.input import caps
from console.util.input.shapes import read_mapping
from console.util.input.text_file import decode_text
from console.util.markdown import join_blocks, render
from console.util.safe_output import clean_line

from .github_api import list_items, prepare_text, request_github

REVIEWED_ACTIONS = ("opened", "reopened", "ready_for_review", "synchronize")
REVIEWED_KINDS = (FileKind.COMPOSE, FileKind.EXPERIMENT, FileKind.SETTINGS)
REVIEWED_SUFFIXES = (".yml", ".yaml", ".json", ".toml")
MAX_FILES = 200  # maximum number of files to fetch
MAX_REVIEWS = 20  # maximum number of file reviews per comment
_LIKELY_NAME = re.compile(r"compose|experiment|chaos")
_LIKELY_CHANGE = re.compile(r"^.(services:|method:|\[safety\]| +(privileged|mem_limit):)", re.MULTILINE)
COMMENT_MARK = "<!-- chaos-console: review -->"


class PullRequest(Struct, frozen=True):
    number: int
    head: str  # SHA of the head commit


def find_pull_request(body: Mapping[str, Any]) -> PullRequest | None:
    """Return the pull request in a webhook payload, or None if it is not ready for review."""
    pull = read_mapping(body.get("pull_request"))
    number = parse_int(pull.get("number"))
    head = str(read_mapping(pull.get("head")).get("sha") or "")
    if body.get("action") not in REVIEWED_ACTIONS or pull.get("draft"):
        return None
    if not number or not head.isalnum():
        return None
    return PullRequest(number, head)


def review_pull_request(settings: GitHubSettings, token: str, pull: PullRequest) -> str:
    """Post a review comment and return its URL, or return an empty string if no relevant files changed.

    This call blocks. Raises ApiError on failure.
    """
    readable = list(filter(_is_readable, list_items(settings, token, f"pulls/{pull.number}/files")))
    readable.sort(key=lambda file: not _is_likely_reviewed(file))
    reviews = list[Template]()
    unread = list[Template]()
    for number, file in enumerate(readable):
        if len(reviews) >= MAX_REVIEWS or number >= MAX_FILES:
            unread.append(t"{len(readable) - number:,} more files were not read.")
            break
        try:
            blocks = list(_review_file(settings, token, pull, file))
        except (ApiError, ValueError) as error:
            note = t"`{file['filename']!s:.200}` was not read: {error!s:.300}."
            if _is_likely_reviewed(file):
                reviews.append(note)  # warrants a comment even if no other file was reviewed
            else:
                unread.append(note)
            continue
        if blocks:
            reviews.append(join_blocks(*blocks))
    if not reviews:
        return ""
    head = t"**Chaos Console** checked the cluster deployment files."
    text = render(join_blocks(Template(COMMENT_MARK), head, *unread[-MAX_REVIEWS:], *reviews))
    answer = read_mapping(_write_comment(settings, token, pull, prepare_text(text)))
    return clean_line(answer.get("html_url") or "", 300)


def _is_readable(file: Mapping[str, Any]) -> bool:
    return file.get("status") != "removed" and str(file.get("filename", "")).endswith(REVIEWED_SUFFIXES)


def _is_likely_reviewed(file: Mapping[str, Any]) -> bool:
    """Return whether a file's name or diff suggests that it should be reviewed."""
    return bool(_LIKELY_NAME.search(str(file["filename"])) or _LIKELY_CHANGE.search(str(file.get("patch"))))


def _review_file(
    settings: GitHubSettings, token: str, pull: PullRequest, file: Mapping[str, Any]
) -> Iterator[Template]:
    """Yield the findings for a file and its diff, if the file type is supported.

    Raises:
        ApiError: If the request fails.
        ValueError: If the file content cannot be read.
    """
    name = str(file["filename"])
    answer = read_mapping(request_github(settings, token, "GET", f"contents/{quote(name)}?ref={pull.head}"))
    if answer.get("encoding") == "none" or "content" not in answer:
        raise ValueError("GitHub returned no content; the file may exceed 1 MB")
    text = decode_text(base64.b64decode(str(answer["content"])), caps.GITHUB_ANSWER)
    try:
        kind, weaknesses, checked = review_file(AttachedFile(name, text))
    except UnsupportedFileError:
        return
    if kind not in REVIEWED_KINDS:
        return
    change = f"--- a/{name}\n+++ b/{name}\n{file.get('patch') or ''}\n"
    known_weaknesses = {(w.what, w.gravity) for w in weaknesses}
    diff_weaknesses = [w for w in diff_file.find_weaknesses(change) if (w.what, w.gravity) not in known_weaknesses]
    weaknesses = [*weaknesses, *diff_weaknesses]
    yield t"`{name:.200}`, {kind}:\n{format_weaknesses(weaknesses, checked)}"
    if kind == FileKind.COMPOSE:
        plan = diff_file.format_plan(change)
        if plan:
            yield plan


def _find_review_comment_id(comments: Iterable[Mapping[str, Any]]) -> int | None:
    """Return the ID of the first comment that starts with the review marker."""
    for comment in comments:
        if str(comment.get("body", "")).startswith(COMMENT_MARK):
            return parse_int(comment.get("id"))
    return None


def _write_comment(settings: GitHubSettings, token: str, pull: PullRequest, text: str) -> Any:
    """Update the existing review comment, or create one if there is none."""
    comments = f"issues/{pull.number}/comments"
    own_comment_id = _find_review_comment_id(list_items(settings, token, comments))
    if own_comment_id:
        try:
            return request_github(settings, token, "PATCH", f"issues/comments/{own_comment_id}", {"body": text})
        except ApiError as error:
            if error.status not in (403, 404):  # 403 or 404: the marker is in another user's comment
                raise
    return request_github(settings, token, "POST", comments, {"body": text})
