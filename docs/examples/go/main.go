// A shop on client-go, with the library's defaults. GET /order is one transaction.
// Run: go mod tidy && go build && PD_ENDPOINTS=127.0.0.1:2379 PORT=8080 ./shop
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/tikv/client-go/v2/txnkv"
)

func order(client *txnkv.Client) error {
	txn, err := client.Begin()
	if err != nil {
		return err
	}
	key := fmt.Sprintf("shop/go/order/%d", txn.StartTS())
	if err := txn.Set([]byte(key), []byte("one book")); err != nil {
		return err
	}
	// Not the request's context, or a caller that hangs up would act as a timeout.
	return txn.Commit(context.Background())
}

func main() {
	client, err := txnkv.NewClient(strings.Split(os.Getenv("PD_ENDPOINTS"), ","))
	if err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("GET /order", func(w http.ResponseWriter, _ *http.Request) {
		if err := order(client); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Printf("order %.3f\n", float64(time.Now().UnixMilli())/1000)
		fmt.Fprint(w, "ok")
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:"+cmp.Or(os.Getenv("PORT"), "8080"), nil))
}
