"""The modes of the advisor: one file each, with its prompt, its sections and the facts that they are based on."""
