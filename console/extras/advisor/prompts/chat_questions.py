"""The commands of the chats that the advisor answers in the console and in a shell, each as a mode and a question."""

from __future__ import annotations

from .advice_mode import load_modes

DOCUMENT_QUESTION = "/docs"
RESOLVE_PREFIX, TENSION_MODE = "resolve_", "tension"
_QUESTIONS = {
    "status": ("", "how does the cluster stand"),
    "incidents": ("", "which tickets are open"),
    "diagnose": ("", "what is wrong"),
    "docs": ("", DOCUMENT_QUESTION),
    "invite": ("", "how is the bot invited to a chat"),
    "optimize": ("optimise", ""),
    "pr": ("review", ""),
    "ask": ("", ""),
}


def translate_command(name: str, text: str) -> tuple[str, str] | None:
    """Return the mode and the question for a command without its slash, or None if the advisor has no such command."""
    if name == "docs" and text:
        return "", f"explain {text}"
    if name.startswith(RESOLVE_PREFIX):
        return TENSION_MODE, f"{name.removeprefix(RESOLVE_PREFIX)} {text}".strip()
    if name in _QUESTIONS:
        mode, question = _QUESTIONS[name]
        return mode, f"{question} {text}".strip()
    return (name, text) if name in load_modes() else None


def list_commands() -> list[str]:
    """Return the commands without their slash, except those of the tensions."""
    return [*_QUESTIONS, *load_modes()]


def translate_question(mode: str, question: str) -> tuple[str, str]:
    """Return the mode and the question, translated if the question is a command with its slash."""
    first, _, rest = question.strip().partition(" ")
    is_command = not mode and first.startswith("/")
    return (translate_command(first[1:], rest.strip()) if is_command else None) or (mode, question)
