"""A minimal Textual app with a header, a list and a footer, used as a benchmark baseline."""

from textual.app import App, ComposeResult
from textual.widgets import Footer, Header, Label, ListItem, ListView


class Bare(App[None]):
    """An app without timers."""

    BINDINGS = [("q", "quit", "Quit")]

    def compose(self) -> ComposeResult:
        yield Header()
        yield ListView(*(ListItem(Label(f"row {n}")) for n in range(30)))
        yield Footer()


if __name__ == "__main__":
    Bare().run()
