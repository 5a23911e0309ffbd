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
	p.sees("<i>007", "footfall 0–59 7", "footfall:1 – 0 –", "footfall:2 1 8 7")
	p.click("Next →")
	p.sees("footfall:59")
	p.run(size(375, 700, true))
	require.LessOrEqual(t, eval[int](p.tab, `document.documentElement.scrollWidth`), 375)
	p.requireNames("a group")
	require.NoError(t, member.LeaveGroupContext(ctx))
	p.sees("No members")
}
