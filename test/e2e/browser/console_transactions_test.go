package browser_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil/txntest"
)

// A person who misses a record finds the transaction in its way, and aborts that.
func endATransaction(t *testing.T, p person, brokers []string) {
	p.call(t, "PUT", "topics/payouts")
	producer := txntest.New(t, brokers, "<b>till</b>")
	producer.Write(&kgo.Record{Topic: "payouts", Value: []byte("paid out")}).Commit()
	producer.Write(&kgo.Record{Topic: "payouts", Value: []byte("undecided")})
	showsOpenRecord := func() bool { return eval[bool](p.tab, `document.body.innerText.includes('undecided')`) }

	p.goTo("topics/payouts")
	p.sees("paid out")
	require.False(t, showsOpenRecord())
	p.produce(t, "payouts", 1)
	p.call(t, "PUT", "topics/payouts/queues/pay")
	p.call(t, "POST", "topics/payouts/cursors/audit/rewind?to=earliest")
	p.call(t, "POST", "groups/payers/reset?topic=payouts&to=earliest")
	for _, reader := range []string{"topics/payouts/queues/pay", "topics/payouts/cursors/audit", "groups/payers"} {
		p.goTo("topics/payouts/consumers")
		p.sees("Held", "payers", "audit")
		p.goTo(reader)
		p.sees("2 further records are held by the open Kafka transaction <b>till</b>")
	}
	p.goTo("topics/payouts?order=oldest")
	p.sees(`under the transactional id "<b>till</b>"`, "2 offsets at the end wait for an open Kafka transaction")
	p.click("an open Kafka transaction")
	p.sees("<b>till</b>", "payouts:0 at 1")
	p.requireNames("transactions")

	open := func() any { return len(p.field(t, "transactions?topic=payouts", "transactions").([]any)) }
	p.confirm(func() { p.click("Abort") }, open, "Abort transaction", "Abort the transaction of <b>till</b>?", "its records in 1 partition")
	p.sees("No open transactions")
	p.forgive("status of 503") // the list behind the open record
	require.Error(t, producer.TryEnd(true))

	p.goTo("topics/payouts")
	p.sees("paid out")
	require.False(t, showsOpenRecord())
}
