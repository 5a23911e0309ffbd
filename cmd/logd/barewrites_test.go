package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestCommandsNameThePartitionsThatTheyWrite(t *testing.T) {
	c, user, _ := oneNode(t)
	user.ok("topic create -partitions 9 -keys history views")
	ann, bob := record.PartitionOfKey([]byte("ann"), 9), record.PartitionOfKey([]byte("bob"), 9)
	require.NotEqual(t, ann, bob)
	for offset, flags := range []string{"", " -delay 1h", " -priority 1"} {
		require.Contains(t, user.ok("produce -topic views -key-separator : ann:1 bob:2"+flags),
			fmt.Sprintf("first offset %d in partition %d  last offset %[1]d in partition %[3]d", offset, ann, bob))
	}
	require.Contains(t, user.ok("key put -topic views ann v"), fmt.Sprint("offset 3 in partition ", ann))
	require.JSONEq(t, fmt.Sprintf(`{"offset":3,"partition":%d}`, bob), user.ok("key delete -topic views -format json bob"))
	require.Contains(t, user.exitsWith(1, "produce -topic views -expected-offset 0 v").stderr, "like views:0")
	require.Contains(t, user.exitsWith(1, "key put -topic views -if-offset 3 ann v").stderr, "-if-offset <partition>:<offset>")
	other := (ann + 1) % 9
	user.ok(fmt.Sprintf("key put -topic views:%d -if-absent ann elsewhere", other)) // a partition's name sees only that partition
	user.exitsWith(5, "key put -topic views -if-absent ann v")
	outdated := user.exitsWith(5, fmt.Sprintf("key put -topic views -if-offset %d:3 ann v", ann))
	require.Contains(t, outdated.stderr, fmt.Sprint(" in partition ", other))
	newest, _, _ := strings.Cut(user.ok("key get -topic views -offsets ann"), "\t")
	require.Contains(t, user.ok("key put -topic views -if-offset "+newest+" ann v"), fmt.Sprint("offset 4 in partition ", ann))
	user.ok("bench produce -topic views -n 20")
	user.ok("bench produce -topic views -n 20 -stream")

	target, m, _ := openMirrorOf(t, c)
	ctx, stop := context.WithCancel(t.Context())
	var following sync.WaitGroup
	defer following.Wait()
	defer stop()
	following.Go(func() { _ = m.Follow(ctx) })
	adminShell(t, target, target.Nodes()[0]).waitOutput(fmt.Sprint("consume -topic views:", ann), "1\n1\n1\nv")
}
