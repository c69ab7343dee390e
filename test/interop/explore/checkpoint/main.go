// Checkpoint records the progress of a job after each of its two steps.
//
// The bug: the writes are unconditional, so an attempt that the SDK has abandoned can arrive after
// the next checkpoint and replace it.
package main

import (
	"context"
	"flag"
	"log"

	"planted/object"
)

func main() {
	isCorrected := flag.Bool("corrected", false, "avoid the bug")
	flag.Parse()
	ctx := context.Background()
	checkpoint, err := object.Open(ctx, "checkpoint")
	if err != nil {
		log.Fatal(err)
	}
	for _, step := range []string{"step-1", "step-2"} {
		if *isCorrected {
			err = checkpoint.Update(ctx, func(string) string { return step })
		} else {
			err = checkpoint.Put(ctx, step, nil)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
}
