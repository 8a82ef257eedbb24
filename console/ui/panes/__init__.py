"""The five dashboard panes and the event strip. Each draws part of the view and posts the operator's intents."""
