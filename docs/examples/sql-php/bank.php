<?php
// A bank on PDO, with default settings and one connection per request. It reads DATABASE_URL.
// `php bank.php` creates the tables, and `php -S 127.0.0.1:8080 bank.php` serves requests.

const ACCOUNTS = 16;
const MOVE = 'INSERT INTO accounts VALUES (?, ?) ON DUPLICATE KEY UPDATE balance = balance + VALUES(balance)';
const DUMP = "SELECT CONCAT('bank/account/', id, ' ', balance) FROM accounts
    UNION ALL SELECT CONCAT('bank/ledger/', id, ' ', id, ',', payer, ',', payee) FROM ledger";

function connect(): PDO
{
    $url = parse_url(getenv('DATABASE_URL'));
    $dsn = "mysql:host={$url['host']};port={$url['port']};dbname=" . ltrim($url['path'], '/');
    return new PDO($dsn, $url['user'], rawurldecode($url['pass'] ?? ''));
}

function book(PDO $db, int $id): void
{
    $payer = $id % (ACCOUNTS - 1); // Locking the lower account first prevents deadlocks.
    $db->beginTransaction(); // Closing the connection rolls back an unfinished transaction.
    $db->prepare(MOVE)->execute([$payer, -1]);
    $db->prepare(MOVE)->execute([$payer + 1, 1]);
    $db->prepare('INSERT INTO ledger VALUES (?, ?, ?)')->execute([$id, $payer, $payer + 1]);
    $db->commit();
}

if (PHP_SAPI === 'cli') {
    $db = connect();
    $db->exec('CREATE TABLE IF NOT EXISTS accounts (id BIGINT PRIMARY KEY, balance BIGINT)');
    $db->exec('CREATE TABLE IF NOT EXISTS ledger (id BIGINT PRIMARY KEY, payer BIGINT, payee BIGINT)');
    exit;
}

$began = microtime(true);
try {
    if ($_SERVER['REQUEST_METHOD'] === 'POST') {
        $id = (int) file_get_contents('php://input');
        book(connect(), $id);
        error_log(sprintf('booked %d at %.3f after %.1fs', $id, microtime(true), microtime(true) - $began));
    } else {
        foreach (connect()->query(DUMP) as [$line]) {
            echo "$line\n";
        }
    }
} catch (PDOException $error) {
    error_log(sprintf('failed after %.1fs: %s', microtime(true) - $began, $error->getMessage()));
    http_response_code(500);
    echo $error->getMessage();
}
