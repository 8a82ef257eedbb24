"""Example GitHub webhook payloads."""

EVENT_SOURCE = {"repository": {"full_name": "ann/shop"}, "sender": {"login": "ann"}}
PULL_REQUEST = {
    **EVENT_SOURCE,
    "action": "closed",
    "pull_request": {"number": 7, "merged": True, "title": "Lower \x1b[31mthe cap", "merged_at": "2027-01-15T07:00:00Z",
                     "html_url": "https://github.com/ann/shop/pull/7"},
}  # fmt: skip
PUSH_EVENT = {
    **EVENT_SOURCE,
    "ref": "refs/heads/main",
    "compare": "https://github.com/ann/shop/compare/a...b",
    "commits": [{}, {}],
    "head_commit": {"message": "Two gRPC threads\n\nbecause"},
}
RELEASE_EVENT = {
    **EVENT_SOURCE,
    "action": "published",
    "release": {"tag_name": "v2", "name": "Two", "published_at": None},
}
WORKFLOW_EVENT = {
    **EVENT_SOURCE,
    "action": "completed",
    "workflow_run": {"name": "ci", "conclusion": "failure", "head_branch": "main", "display_title": "Two gRPC threads"},
}
