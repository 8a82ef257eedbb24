"""Models the SQL layer: TiDB servers, their load balancer, connections and transactions."""
