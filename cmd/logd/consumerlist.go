package main

import (
	"flag"
	"slices"

	"github.com/logd-io/logd/internal/clients/cli"
)

// eachPartitionFlag adds -partitions to a list of cursors or queues. The returned function reports whether the list has
// a row for each partition. JSON always has, since programs read offsets from it.
func eachPartitionFlag(fs *flag.FlagSet, format *cli.Format) func() bool {
	isSet := fs.Bool("partitions", false, "show a row for each partition, as -format json always does")
	return func() bool { return *isSet || *format == cli.JSON }
}

// hasSums reports whether a list of cursors or queues needs the column PARTITIONS.
func hasSums[T interface{ GetPartitions() uint32 }](consumers []T) bool {
	return slices.ContainsFunc(consumers, func(c T) bool { return c.GetPartitions() > 0 })
}
