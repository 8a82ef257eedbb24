"""An HTTP client, and helpers for servers, that limit what a peer can make the console read or wait for."""
