// A bank on mysql2, with the pool's default settings. Usage: node bank.js URL
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import mysql from "mysql2/promise";

const ACCOUNTS = 16;
const MOVE = "INSERT INTO accounts VALUES (?, ?) ON DUPLICATE KEY UPDATE balance = balance + VALUES(balance)";
const DUMP = `SELECT CONCAT('bank/account/', id, ' ', balance) AS line FROM accounts
  UNION ALL SELECT CONCAT('bank/ledger/', id, ' ', id, ',', payer, ',', payee) FROM ledger`;
const pool = mysql.createPool(process.argv[2]);

const secondsSince = (began) => ((Date.now() - began) / 1000).toFixed(1);

async function book(id) {
  const began = Date.now();
  const payer = Number(id % BigInt(ACCOUNTS - 1)); // Locking the lower account first prevents deadlocks.
  const connection = await pool.getConnection();
  try {
    await connection.beginTransaction();
    await connection.query(MOVE, [payer, -1]);
    await connection.query(MOVE, [payer + 1, 1]);
    await connection.query("INSERT INTO ledger VALUES (?, ?, ?)", [String(id), payer, payer + 1]);
    await connection.commit();
  } catch (error) {
    await connection.rollback().catch(() => {});
    throw error;
  } finally {
    connection.release();
  }
  console.log(`booked ${id} at ${Date.now() / 1000} after ${secondsSince(began)}s`);
  return "ok";
}

async function dump() {
  const [rows] = await pool.query(DUMP);
  return rows.map((row) => `${row.line}\n`).join("");
}

const setup = await mysql.createConnection(process.argv[2]);
await setup.query("CREATE TABLE IF NOT EXISTS accounts (id BIGINT PRIMARY KEY, balance BIGINT)");
await setup.query("CREATE TABLE IF NOT EXISTS ledger (id BIGINT PRIMARY KEY, payer BIGINT, payee BIGINT)");
await setup.end();

createServer(async (request, response) => {
  const began = Date.now();
  try {
    response.end(request.method === "POST" ? await book(BigInt(await text(request))) : await dump());
  } catch (error) {
    console.log(`failed after ${secondsSince(began)}s: ${error.message}`);
    response.writeHead(500).end(error.message);
  }
}).listen(8080, "127.0.0.1");
