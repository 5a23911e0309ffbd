package browser_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

func watchAGroup(t *testing.T, p person, broker string) {
	p.call(t, "PUT", "topics/footfall?partitions=60")
	p.produce(t, "footfall:2", 8)
	member, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ConsumerGroup("<b>eu</b>"), kgo.ConsumeTopics("footfall"), kgo.ClientID("<i>007"), kgo.DisableAutoCommit())
	require.NoError(t, err)
	defer member.Close()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	require.NoError(t, member.CommitRecords(ctx, member.PollRecords(ctx, 1).Records()...))

	p.goTo("topics/footfall/consumers")
	p.sees("<b>eu</b> Stable classic 1 7")
	p.click("Groups", "<b>eu</b>")
	p.sees("<i>007", "footfall 0–59 7", "footfall:1 – 0 0", "footfall:2 1 8 7")
	p.click("Next →")
	p.sees("footfall:59")
	p.run(size(375, 700, true))
	require.LessOrEqual(t, eval[int](p.tab, `document.documentElement.scrollWidth`), 375)
	p.requireNames("a group")
	require.NoError(t, member.LeaveGroupContext(ctx))
	p.sees("No members")
}

func resetAGroup(t *testing.T, p person) {
	p.call(t, "PUT", "topics/refunds?partitions=2")
	p.produce(t, "refunds:0", 8)
	p.produce(t, "refunds:1", 3)
	p.call(t, "POST", "groups/ledger/reset?topic=refunds:0&to=5")
	lag := func() any { return p.field(t, "groups/ledger", "lag") }

	p.goTo("groups/ledger")
	p.confirm(func() {
		p.click("Reset…")
		p.enter("Continue at", "earliest")
	}, lag, "Reset", "get 5 records again, and skip 0", "no committed offset yet in 1 partition", "refunds:0 5 0 8", "refunds:1 – 0 3")
	require.EqualValues(t, 11, lag())

	p.confirm(func() {
		p.click("Reset…")
		p.fill("Only in", "refunds:1")
		p.enter("Continue at", "2")
	}, lag, "Reset", "get 0 records again, and skip 2", "refunds:1 0 2 1")
	p.sees("refunds:0 0 8 8", "refunds:1 2 3 1")
}
