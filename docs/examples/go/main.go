// A bank on client-go. See ../README.md.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/txnkv"
)

const (
	accounts       = 16
	attempts       = 4
	attemptTimeout = 5 * time.Second
)

var bug = flag.String("bug", "", "enable a deliberate bug: blind-retry or early-ack")

func book(client *txnkv.Client, transfer int64) error {
	// Not the request's context, or a caller that hangs up would cancel the transaction.
	ctx := context.Background()
	txn, err := client.Begin()
	if err != nil {
		return err
	}
	ledgerKey := fmt.Appendf(nil, "bank/ledger/%d", transfer)
	if *bug == "blind-retry" {
		ledgerKey = fmt.Appendf(ledgerKey, "/%d", txn.StartTS())
	}
	// An earlier attempt may have committed although it failed. Its ledger row makes the retry idempotent.
	if _, err := txn.Get(ctx, ledgerKey); !tikverr.IsErrNotFound(err) {
		return err
	}
	payer := transfer % accounts
	payee := (payer + 1 + transfer%(accounts-1)) % accounts
	for account, amount := range map[int64]int{payer: -1, payee: 1} {
		key := fmt.Appendf(nil, "bank/account/%d", account)
		entry, err := txn.Get(ctx, key)
		if err != nil && !tikverr.IsErrNotFound(err) {
			return err
		}
		balance, _ := strconv.Atoi(string(entry.Value))
		if err := txn.Set(key, []byte(strconv.Itoa(balance+amount))); err != nil {
			return err
		}
	}
	if err := txn.Set(ledgerKey, fmt.Appendf(nil, "%d,%d,%d", transfer, payer, payee)); err != nil {
		return err
	}
	return txn.Commit(ctx)
}

func bookWithRetries(client *txnkv.Client, transfer int64) (err error) {
	for range attempts {
		// Begin takes no context, so the timeout abandons the attempt instead of canceling it.
		done := make(chan error, 1)
		go func() { done <- book(client, transfer) }()
		select {
		case err = <-done:
		case <-time.After(attemptTimeout):
			err = context.DeadlineExceeded
		}
		if err == nil {
			fmt.Printf("booked %d at %.3f\n", transfer, float64(time.Now().UnixMilli())/1000)
			return nil
		}
		time.Sleep(100 * time.Millisecond)
	}
	return err
}

func dump(client *txnkv.Client) (string, error) {
	txn, err := client.Begin()
	if err != nil {
		return "", err
	}
	var text strings.Builder
	rows, err := txn.Iter([]byte("bank/"), []byte("bank0"))
	for ; err == nil && rows.Valid(); err = rows.Next() {
		fmt.Fprintf(&text, "%s %s\n", rows.Key(), rows.Value())
	}
	return text.String(), err
}

func answer(w http.ResponseWriter, text string, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	io.WriteString(w, text)
}

func main() {
	flag.Parse()
	client, err := txnkv.NewClient(strings.Split(os.Getenv("PD_ENDPOINTS"), ","))
	if err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("POST /transfer", func(w http.ResponseWriter, r *http.Request) {
		var transfer int64
		if _, err := fmt.Fscan(r.Body, &transfer); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		} else if *bug == "early-ack" {
			go bookWithRetries(client, transfer)
		} else {
			answer(w, "ok", bookWithRetries(client, transfer))
		}
	})
	http.HandleFunc("GET /dump", func(w http.ResponseWriter, _ *http.Request) {
		text, err := dump(client)
		answer(w, text, err)
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:"+cmp.Or(os.Getenv("PORT"), "8080"), nil))
}
