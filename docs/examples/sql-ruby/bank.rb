# A bank on Active Record and mysql2, with the pool's default settings. Usage: ruby bank.rb URL
require "active_record"
require "webrick"

ACCOUNTS = 16
MOVE = "INSERT INTO accounts VALUES (%d, %d) ON DUPLICATE KEY UPDATE balance = balance + VALUES(balance)"
DUMP = "SELECT CONCAT('bank/account/', id, ' ', balance) FROM accounts
  UNION ALL SELECT CONCAT('bank/ledger/', id, ' ', id, ',', payer, ',', payee) FROM ledger"

def book(db, id)
  payer = id % (ACCOUNTS - 1) # Locking the lower account first prevents deadlocks.
  db.transaction do
    db.execute(format(MOVE, payer, -1))
    db.execute(format(MOVE, payer + 1, 1))
    db.execute(format("INSERT INTO ledger VALUES (%d, %d, %d)", id, payer, payer + 1))
  end
  warn format("booked %d at %.3f", id, Time.now.to_f)
  "ok"
end

def answer(response, &work)
  began = Time.now
  response.body = ActiveRecord::Base.connection_pool.with_connection(&work)
rescue ActiveRecord::ActiveRecordError, Mysql2::Error => error
  warn format("failed after %.1fs: %s", Time.now - began, error.message)
  response.status = 500
  response.body = error.message
end

ActiveRecord::Base.establish_connection(ARGV[0])
ActiveRecord::Base.connection_pool.with_connection do |db|
  db.execute("CREATE TABLE IF NOT EXISTS accounts (id BIGINT PRIMARY KEY, balance BIGINT)")
  db.execute("CREATE TABLE IF NOT EXISTS ledger (id BIGINT PRIMARY KEY, payer BIGINT, payee BIGINT)")
end

server = WEBrick::HTTPServer.new(BindAddress: "127.0.0.1", Port: 8080, AccessLog: [])
server.mount_proc("/transfer") { |request, response| answer(response) { |db| book(db, Integer(request.body)) } }
server.mount_proc("/dump") { |_, response| answer(response) { |db| db.select_values(DUMP).map { "#{_1}\n" }.join } }
server.start
