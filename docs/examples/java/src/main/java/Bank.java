// A bank on client-java. See ../README.md.
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.math.BigDecimal;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.tikv.common.BytePairWrapper;
import org.tikv.common.ByteWrapper;
import org.tikv.common.Snapshot;
import org.tikv.common.TiConfiguration;
import org.tikv.common.TiSession;
import org.tikv.common.util.ConcreteBackOffer;
import org.tikv.shade.com.google.protobuf.ByteString;
import org.tikv.txn.KVClient;
import org.tikv.txn.TwoPhaseCommitter;

public class Bank {
  static final int ACCOUNTS = 16;
  static final int ATTEMPTS = 4;
  static final int ATTEMPT_TIMEOUT_MS = 5_000;
  static final int BACKOFF_MS = 20_000; // the library has no default for commits; this is its budget for a raw write
  static final int LOCK_TTL_MS = 3_000; // the library's default is one hour, for batch jobs
  static final ExecutorService THREADS = Executors.newCachedThreadPool();
  static TiSession session;

  static Void book(long transfer) throws Exception {
    Snapshot snapshot = session.createSnapshot();
    byte[] ledgerKey = ("bank/ledger/" + transfer).getBytes();
    // An earlier attempt may have committed although it failed. Its ledger row makes the retry idempotent.
    if (snapshot.get(ledgerKey).length > 0) {
      return null;
    }
    long payer = transfer % ACCOUNTS;
    long payee = (payer + 1 + transfer % (ACCOUNTS - 1)) % ACCOUNTS;
    List<BytePairWrapper> accounts = new ArrayList<>();
    for (long account : List.of(payer, payee)) {
      byte[] key = ("bank/account/" + account).getBytes();
      String stored = new String(snapshot.get(key));
      long balance = (stored.isEmpty() ? 0 : Long.parseLong(stored)) + (account == payer ? -1 : 1);
      accounts.add(new BytePairWrapper(key, Long.toString(balance).getBytes()));
    }
    // The library has no transaction API, so the example drives the two-phase commit.
    try (TwoPhaseCommitter txn = new TwoPhaseCommitter(session, snapshot.getVersion(), LOCK_TTL_MS)) {
      byte[] row = (transfer + "," + payer + "," + payee).getBytes();
      txn.prewritePrimaryKey(ConcreteBackOffer.newCustomBackOff(BACKOFF_MS), ledgerKey, row);
      txn.prewriteSecondaryKeys(ledgerKey, accounts.iterator(), BACKOFF_MS);
      long commit = session.getTimestamp().getVersion();
      txn.commitPrimaryKey(ConcreteBackOffer.newCustomBackOff(BACKOFF_MS), ledgerKey, commit);
      txn.commitSecondaryKeys(accounts.stream().map(each -> new ByteWrapper(each.getKey())).iterator(), commit, BACKOFF_MS);
    }
    return null;
  }

  static String bookWithRetries(long transfer) throws Exception {
    for (int attempt = 1; ; attempt++) {
      try {
        THREADS.submit(() -> book(transfer)).get(ATTEMPT_TIMEOUT_MS, TimeUnit.MILLISECONDS);
        System.out.println("booked " + transfer + " at " + BigDecimal.valueOf(System.currentTimeMillis(), 3));
        return "ok";
      } catch (Exception error) {
        if (attempt == ATTEMPTS) {
          throw error;
        }
        Thread.sleep(100);
      }
    }
  }

  static String dump() throws Exception {
    StringBuilder text = new StringBuilder();
    try (KVClient client = session.createKVClient()) {
      ByteString start = ByteString.copyFromUtf8("bank/");
      for (var row : client.scan(start, ByteString.copyFromUtf8("bank0"), session.getTimestamp().getVersion())) {
        text.append(row.getKey().toStringUtf8() + " " + row.getValue().toStringUtf8() + "\n");
      }
    }
    return text.toString();
  }

  static void answer(HttpExchange exchange, Callable<String> work) throws IOException {
    int status = 200;
    String text;
    try {
      text = work.call();
    } catch (Exception error) {
      status = 500;
      text = error.getCause() == null ? error.toString() : error + ": " + error.getCause();
    }
    try (exchange) {
      exchange.sendResponseHeaders(status, 0);
      exchange.getResponseBody().write(text.getBytes());
    }
  }

  public static void main(String[] args) throws Exception {
    System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "warn"); // or it logs each commit
    session = TiSession.create(TiConfiguration.createDefault(System.getenv("PD_ENDPOINTS")));
    int port = Integer.parseInt(System.getenv().getOrDefault("PORT", "8080"));
    HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", port), 0);
    server.createContext("/transfer", exchange -> answer(exchange, () ->
        bookWithRetries(Long.parseLong(new String(exchange.getRequestBody().readAllBytes())))));
    server.createContext("/dump", exchange -> answer(exchange, Bank::dump));
    server.setExecutor(THREADS);
    server.start();
  }
}
