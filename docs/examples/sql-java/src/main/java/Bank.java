import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import com.zaxxer.hikari.HikariDataSource;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;

/** A bank on HikariCP and Connector/J, with the pool's default settings. Usage: Bank JDBC_URL */
public class Bank {
  static final int ACCOUNTS = 16;
  static final String MOVE =
      "INSERT INTO accounts VALUES (?, ?) ON DUPLICATE KEY UPDATE balance = balance + VALUES(balance)";
  static final String DUMP = "SELECT CONCAT('bank/account/', id, ' ', balance) FROM accounts"
      + " UNION ALL SELECT CONCAT('bank/ledger/', id, ' ', id, ',', payer, ',', payee) FROM ledger";
  static final HikariDataSource pool = new HikariDataSource();

  static void execute(Connection connection, String sql, long... values) throws SQLException {
    try (PreparedStatement statement = connection.prepareStatement(sql)) {
      for (int i = 0; i < values.length; i++) {
        statement.setLong(i + 1, values[i]);
      }
      statement.execute();
    }
  }

  static String book(long transfer) throws SQLException {
    long began = System.currentTimeMillis();
    long payer = transfer % (ACCOUNTS - 1); // Locking the lower account first prevents deadlocks.
    try (Connection connection = pool.getConnection()) { // The pool rolls back an unfinished transaction.
      connection.setAutoCommit(false);
      execute(connection, MOVE, payer, -1);
      execute(connection, MOVE, payer + 1, 1);
      execute(connection, "INSERT INTO ledger VALUES (?, ?, ?)", transfer, payer, payer + 1);
      connection.commit();
    }
    long now = System.currentTimeMillis();
    System.out.printf("booked %d at %.3f after %.1fs%n", transfer, now / 1e3, (now - began) / 1e3);
    return "ok";
  }

  static String dump() throws SQLException {
    StringBuilder text = new StringBuilder();
    try (Connection connection = pool.getConnection();
        ResultSet rows = connection.createStatement().executeQuery(DUMP)) {
      while (rows.next()) {
        text.append(rows.getString(1)).append('\n');
      }
    }
    return text.toString();
  }

  static void answer(HttpExchange exchange, Callable<String> work) throws IOException {
    long began = System.currentTimeMillis();
    int status = 200;
    String text;
    try {
      text = work.call();
    } catch (Exception error) {
      status = 500;
      text = error.toString().lines().findFirst().orElse("");
      System.out.printf("failed after %.1fs: %s%n", (System.currentTimeMillis() - began) / 1e3, text);
    }
    exchange.sendResponseHeaders(status, 0);
    exchange.getResponseBody().write(text.getBytes());
    exchange.close();
  }

  public static void main(String[] arguments) throws Exception {
    pool.setJdbcUrl(arguments[0]);
    try (Connection setup = pool.getConnection()) {
      execute(setup, "CREATE TABLE IF NOT EXISTS accounts (id BIGINT PRIMARY KEY, balance BIGINT)");
      execute(setup, "CREATE TABLE IF NOT EXISTS ledger (id BIGINT PRIMARY KEY, payer BIGINT, payee BIGINT)");
    }
    HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 8080), 0);
    server.createContext("/transfer", exchange -> answer(exchange,
        () -> book(Long.parseLong(new String(exchange.getRequestBody().readAllBytes())))));
    server.createContext("/dump", exchange -> answer(exchange, Bank::dump));
    server.setExecutor(Executors.newCachedThreadPool());
    server.start();
  }
}
