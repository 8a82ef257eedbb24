// A shop on client-java, with the library's defaults. GET /order is one transaction.
// Run: mvn package && PD_ENDPOINTS=127.0.0.1:2379 PORT=8080 java -cp 'target/classes:target/dependency/*' Shop
import com.sun.net.httpserver.HttpServer;
import java.math.BigDecimal;
import java.net.InetSocketAddress;
import java.util.concurrent.Executors;
import org.tikv.common.TiConfiguration;
import org.tikv.common.TiSession;
import org.tikv.common.util.BackOffer;
import org.tikv.common.util.ConcreteBackOffer;
import org.tikv.txn.TwoPhaseCommitter;

public class Shop {
  static void order(TiSession session) throws Exception {
    long start = session.getTimestamp().getVersion();
    byte[] key = ("shop/java/order/" + start).getBytes();
    // The library has no default for a commit's retries; this is its budget for a raw write, 20 s.
    BackOffer retries = ConcreteBackOffer.newRawKVBackOff();
    try (TwoPhaseCommitter txn = new TwoPhaseCommitter(session, start)) {
      txn.prewritePrimaryKey(retries, key, "one book".getBytes());
      txn.commitPrimaryKey(retries, key, session.getTimestamp().getVersion());
    }
    System.out.println("order " + BigDecimal.valueOf(System.currentTimeMillis(), 3));
  }

  public static void main(String[] args) throws Exception {
    System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "warn"); // or it logs each order twice
    TiSession session = TiSession.create(TiConfiguration.createDefault(System.getenv("PD_ENDPOINTS")));
    int port = Integer.parseInt(System.getenv().getOrDefault("PORT", "8080"));
    HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", port), 0);
    server.createContext("/order", exchange -> {
      int status = 200;
      byte[] body = "ok".getBytes();
      try {
        order(session);
      } catch (Exception error) {
        status = 500;
        body = (error.getCause() == null ? error.toString() : error + ": " + error.getCause()).getBytes();
      }
      try (exchange) {
        exchange.sendResponseHeaders(status, body.length);
        exchange.getResponseBody().write(body);
      }
    });
    server.setExecutor(Executors.newCachedThreadPool());
    server.start();
  }
}
