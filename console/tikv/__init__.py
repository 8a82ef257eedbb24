"""TiKV and PD specifics: names, roles, ports, addresses, selectors, API clients, log parsers and canary records."""
