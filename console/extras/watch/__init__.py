"""The console without a screen: it observes for days, sends alerts, and answers requests over HTTP."""
