package main

import (
	"flag"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
)

// gapFlag adds -no-gap. Its result returns the offset at which the topics continue, or 0 for where they end.
func gapFlag(fs *flag.FlagSet) (jumpTo func() record.Offset) {
	isOff := fs.Bool("no-gap", false, "let offsets continue where the records end. Only for a planned move: the source must have taken no later record")
	return func() record.Offset {
		if *isOff {
			return 0
		}
		return record.JumpTarget(time.Now())
	}
}

// nextOffsetFact says where new records begin after a jump to that offset, which may be 0.
func nextOffsetFact(jumpTo record.Offset) cli.Fact {
	if jumpTo == 0 {
		return cli.Fact{Name: "Next Offsets", Value: "where the records of each partition end"}
	}
	return cli.Fact{Name: "Next Offsets", Value: fmt.Sprintf("at least %d in each partition, beyond any lost record", jumpTo)}
}
