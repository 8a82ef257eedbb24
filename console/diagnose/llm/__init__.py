"""The diagnosis by a language model: what it is told, its client, and the checks of its answer."""
