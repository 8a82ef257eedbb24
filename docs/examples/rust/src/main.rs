// A shop on client-rust, with the library's defaults. GET /order is one transaction.
// Run: PD_ENDPOINTS=127.0.0.1:2379 PORT=8080 cargo run
use std::env;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::{extract::State, http::StatusCode, routing::get, Router, Server};
use tikv_client::TransactionClient;

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap()
}

async fn order(client: Arc<TransactionClient>) -> tikv_client::Result<()> {
    let key = format!("shop/rust/order/{}", now().as_nanos());
    let mut txn = client.begin_optimistic().await?;
    txn.put(key, "one book").await?;
    txn.commit().await?;
    println!("order {:.3}", now().as_secs_f64());
    Ok(())
}

async fn serve(State(client): State<Arc<TransactionClient>>) -> (StatusCode, String) {
    // In a task of its own, or a caller that hangs up would cancel the order, and so act as a timeout.
    match tokio::spawn(order(client)).await {
        Ok(Ok(())) => (StatusCode::OK, "ok".into()),
        Ok(Err(error)) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        Err(panic) => (StatusCode::INTERNAL_SERVER_ERROR, panic.to_string()),
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = env::var("PD_ENDPOINTS")?;
    let client = Arc::new(TransactionClient::new(endpoints.split(',').collect()).await?);
    let port = env::var("PORT").unwrap_or("8080".into());
    let address = format!("127.0.0.1:{port}").parse()?;
    let app = Router::new().route("/order", get(serve)).with_state(client);
    Server::bind(&address).serve(app.into_make_service()).await?;
    Ok(())
}
