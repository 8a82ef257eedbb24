// A bank on database/sql, with the pool's default settings. Usage: bank DSN
package main

import (
	"database/sql"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strconv"
	"time"

	_ "github.com/go-sql-driver/mysql"
)

const accounts = 16
const move = "INSERT INTO accounts VALUES (?, ?) ON DUPLICATE KEY UPDATE balance = balance + VALUES(balance)"
const dump = `SELECT CONCAT('bank/account/', id, ' ', balance) FROM accounts
	UNION ALL SELECT CONCAT('bank/ledger/', id, ' ', id, ',', payer, ',', payee) FROM ledger`

func transfer(db *sql.DB, id int64) error {
	payer := id % (accounts - 1) // Locking the lower account first prevents deadlocks.
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if _, err := tx.Exec(move, payer, -1); err != nil {
		return err
	}
	if _, err := tx.Exec(move, payer+1, 1); err != nil {
		return err
	}
	if _, err := tx.Exec("INSERT INTO ledger VALUES (?, ?, ?)", id, payer, payer+1); err != nil {
		return err
	}
	return tx.Commit()
}

func readRows(db *sql.DB) (string, error) {
	rows, err := db.Query(dump)
	if err != nil {
		return "", err
	}
	defer rows.Close()
	var text []byte
	for rows.Next() {
		var line string
		if err := rows.Scan(&line); err != nil {
			return "", err
		}
		text = append(text, line+"\n"...)
	}
	return string(text), rows.Err()
}

func main() {
	db, err := sql.Open("mysql", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	for _, table := range []string{
		"accounts (id BIGINT PRIMARY KEY, balance BIGINT)",
		"ledger (id BIGINT PRIMARY KEY, payer BIGINT, payee BIGINT)",
	} {
		if _, err := db.Exec("CREATE TABLE IF NOT EXISTS " + table); err != nil {
			log.Fatal(err)
		}
	}
	http.HandleFunc("POST /transfer", func(w http.ResponseWriter, r *http.Request) {
		began := time.Now()
		body, _ := io.ReadAll(r.Body)
		id, err := strconv.ParseInt(string(body), 10, 64)
		if err == nil {
			err = transfer(db, id)
		}
		if err != nil {
			log.Printf("failed %d after %.1fs: %v", id, time.Since(began).Seconds(), err)
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Printf("booked %d at %.3f after %.1fs\n", id, float64(time.Now().UnixMilli())/1000, time.Since(began).Seconds())
	})
	http.HandleFunc("GET /dump", func(w http.ResponseWriter, r *http.Request) {
		text, err := readRows(db)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		io.WriteString(w, text)
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:8080", nil))
}
