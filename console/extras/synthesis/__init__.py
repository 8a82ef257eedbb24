"""Records the result of a run or a discussion: contradictions, a decision, their seal, and a map over all sessions."""
