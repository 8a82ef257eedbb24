// A bank on client-rust. See ../README.md.
use std::env;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::{extract::State, http::StatusCode, routing::get, routing::post, Router, Server};
use tikv_client::{CheckLevel, Transaction, TransactionClient, TransactionOptions};
use tokio::time::{sleep, timeout};

const ACCOUNTS: u64 = 16;
const ATTEMPTS: usize = 4;
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

type Client = Arc<TransactionClient>;
type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

async fn begin(client: &Client) -> Result<Transaction> {
    // By default, dropping an unfinished transaction panics, and a timeout drops it.
    let options = TransactionOptions::new_optimistic().drop_check(CheckLevel::None);
    Ok(client.begin_with_options(options).await?)
}

async fn book(client: &Client, transfer: u64) -> Result<()> {
    let ledger_key = format!("bank/ledger/{transfer}");
    let mut txn = begin(client).await?;
    // An earlier attempt may have committed although it failed. Its ledger row makes the retry idempotent.
    if txn.get(ledger_key.clone()).await?.is_some() {
        return Ok(());
    }
    let payer = transfer % ACCOUNTS;
    let payee = (payer + 1 + transfer % (ACCOUNTS - 1)) % ACCOUNTS;
    for (account, amount) in [(payer, -1), (payee, 1)] {
        let key = format!("bank/account/{account}");
        let balance: i64 = String::from_utf8(txn.get(key.clone()).await?.unwrap_or("0".into()))?.parse()?;
        txn.put(key, (balance + amount).to_string()).await?;
    }
    txn.put(ledger_key, format!("{transfer},{payer},{payee}")).await?;
    txn.commit().await?;
    Ok(())
}

async fn book_with_retries(client: Client, transfer: u64) -> Result<String> {
    for attempt in 1.. {
        match timeout(ATTEMPT_TIMEOUT, book(&client, transfer)).await.unwrap_or_else(|late| Err(late.into())) {
            Ok(()) => break,
            Err(error) if attempt == ATTEMPTS => return Err(error),
            Err(_) => sleep(Duration::from_millis(100)).await,
        }
    }
    println!("booked {transfer} at {:.3}", SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64());
    Ok("ok".into())
}

async fn dump(client: Client) -> Result<String> {
    let mut text = String::new();
    for row in begin(&client).await?.scan("bank/".to_owned().."bank0".to_owned(), 100_000).await? {
        text += &format!("{} {}\n", String::from_utf8(row.0.into())?, String::from_utf8(row.1)?);
    }
    Ok(text)
}

async fn answer(work: impl std::future::Future<Output = Result<String>> + Send + 'static) -> (StatusCode, String) {
    // In a task of its own, or a caller that hangs up would cancel the transaction.
    match tokio::spawn(work).await.unwrap_or_else(|panic| Err(panic.into())) {
        Ok(text) => (StatusCode::OK, text),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let client = Arc::new(TransactionClient::new(env::var("PD_ENDPOINTS")?.split(',').collect()).await?);
    let address = format!("127.0.0.1:{}", env::var("PORT").unwrap_or("8080".into())).parse()?;
    let transfer = |State(client), body: String| answer(async move { book_with_retries(client, body.parse()?).await });
    let app = Router::new()
        .route("/transfer", post(transfer))
        .route("/dump", get(|State(client)| answer(dump(client))))
        .with_state(client);
    Server::bind(&address).serve(app.into_make_service()).await?;
    Ok(())
}
