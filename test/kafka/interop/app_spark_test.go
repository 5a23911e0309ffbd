package interop_test

import (
	"fmt"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil/txntest"
)

// sparkOptions opens the packages of Java that Spark's own launcher would.
func sparkOptions() (options []string) {
	for _, name := range []string{"java.lang", "java.lang.invoke", "java.net", "java.nio", "java.util", "jdk.internal.ref", "sun.nio.ch", "sun.util.calendar"} {
		options = append(options, "--add-opens=java.base/"+name+"=ALL-UNNAMED")
	}
	return options
}

// checkSpark reads beside an open transaction. Spark asks for each partition's end, and fails unless it gets there.
func checkSpark(a *appTest) {
	const batch = 100
	a.create("")
	counts := a.create("-counts")
	out := a.create("-out")
	plain, err := kgo.NewClient(kgo.SeedBrokers(a.sidecars[0]), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(a.t, err)
	defer plain.Close()
	sales := func(kind string, partitions ...int32) (records []*kgo.Record) {
		for _, partition := range partitions {
			for _, value := range formatEach(fmt.Sprint(kind, " ", partition, " %d"), batch) {
				records = append(records, &kgo.Record{Topic: topic(a.t), Partition: partition, Value: []byte(value)})
			}
		}
		return records
	}
	var want []string
	expect := func(records []*kgo.Record) []*kgo.Record {
		for _, r := range records {
			want = append(want, string(r.Value))
		}
		return records
	}

	// Partition 0 has plain records behind open ones, 1 ends in aborted ones, and 2 has aborted ones before open ones.
	require.NoError(a.t, plain.ProduceSync(a.t.Context(), expect(sales("first", 0, 1, 2))...).FirstErr())
	job := txntest.New(a.t, a.sidecars[:1], topic(a.t))
	job.Write(sales("aborted", 1, 2)...).Abort()
	open := sales("open", 0, 2)
	job.Write(open...)
	behind := sales("behind", 0)
	require.NoError(a.t, plain.ProduceSync(a.t.Context(), behind...).FirstErr())

	a.launchJava("spark", append(sparkOptions(), "Sales", a.sidecars[1], topic(a.t), a.t.TempDir())...)
	counts.requireValues([]string{fmt.Sprint("read_uncommitted ", len(want)), fmt.Sprint("read_committed ", len(want))})
	out.requireValues(want)
	a.t.Logf("beside the open transaction, both batches and the stream have %d records", len(want))

	expect(open)
	expect(behind)
	job.Commit()
	out.requireValues(want)

	job.Write(sales("aborted", 0, 1, 2)...).Abort()
	job.Write(expect(sales("last", 1))...).Commit()
	out.requireValues(want)
	a.t.Logf("after the commits, the stream has %d records", len(want))
}
