"""Development tools: the test runner, doc generators, benchmarks and long-running checks."""
