"""Generated output: reports, plots, KPIs and post-mortems."""
