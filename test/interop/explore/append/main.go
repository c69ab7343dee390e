// Append adds an entry to a ledger with compare-and-swap.
//
// The bug: after a 412, the entry is added to the new ledger. The 412 may answer the SDK's retry of
// a write that succeeded, and the ledger then has the entry already.
package main

import (
	"context"
	"flag"
	"log"
	"strings"

	"planted/object"
)

const entry = ",payment-1"

func main() {
	isCorrected := flag.Bool("corrected", false, "avoid the bug")
	flag.Parse()
	ctx := context.Background()
	ledger, err := object.Open(ctx, "ledger")
	if err != nil {
		log.Fatal(err)
	}
	err = ledger.Update(ctx, func(entries string) string {
		if *isCorrected && strings.Contains(entries, entry) {
			return entries
		}
		return entries + entry
	})
	if err != nil {
		log.Fatal(err)
	}
}
