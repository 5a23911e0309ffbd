package interop_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/test/kafka/interop/line"
)

func TestClients(t *testing.T) {
	w := start(t)
	for _, c := range clients() {
		checks := []struct {
			name    string
			run     func(*testing.T, client)
			applies bool
		}{
			{"records", w.checkRecords, true},
			{"search", w.checkSearchByTime, true},
			{"group", func(t *testing.T, c client) { w.checkGroupResumes(t, c) }, true},
			{"sasl", w.checkSASLOverTLS, true},
			{"transactions", w.checkTransactions, !c.hasNoTransactions},
			{"late", w.checkLateRequests, !c.hasNoTransactions},
			{"expiry", w.checkProducerGoesOn, c.isJava() && !testing.Short()},
			{"certificate", w.checkClientCertificate, c.isJava() && !testing.Short()},
			{"large", w.checkLargeBatchIsSplit, c.isJava() && !testing.Short()},
			{"cooperative", w.checkCooperativeGroup, c.isJava() && !testing.Short()},
		}
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			for _, check := range checks {
				if check.applies {
					t.Run(check.name, func(t *testing.T) { check.run(t, c) })
				}
			}
		})
	}
}

// checkRecords has c write with each codec. HTTP and another client then read.
func (w *world) checkRecords(t *testing.T, c client) {
	if c.hasNoTopicCreation {
		w.createTopic(t, 1)
	}
	codecs := c.codecs
	if codecs == nil {
		codecs = allCodecs
	}
	var sent []line.Record
	for _, codec := range codecs {
		batch := c.sendable(samples())
		c.produce(t, w.tap.address, batch, "codec="+codec)
		sent = append(sent, batch...)
		w.awaitRecords(t, len(sent)) // kafka-go's default is acks=0
		until(t, "a batch has the codec "+codec, func() bool { return w.tap.hasSeen(topic(t), codec) })
	}
	stored := w.requireStored(t, c, sent)
	c.peer().requireReads(t, w.sidecars[1], stored)
}

// checkSearchByTime expects the first record whose own time is at least the given one.
func (w *world) checkSearchByTime(t *testing.T, c client) {
	w.createTopic(t, 1)
	var records []line.Record
	for _, millis := range []int64{10, 30, 20, 50, 40} {
		records = append(records, line.Record{Time: firstTime + millis})
	}
	w.post(t, records)
	var times, want []string
	for _, search := range []struct{ millis, offset int64 }{{0, 0}, {10, 0}, {11, 1}, {20, 1}, {40, 3}, {50, 3}, {51, -1}} {
		times = append(times, fmt.Sprint(firstTime+search.millis))
		want = append(want, fmt.Sprint(search.offset))
	}
	require.Equal(t, want, c.start(t, "search", w.sidecars[1], "times="+strings.Join(times, ",")).finish())
}

// checkGroupResumes has c read what HTTP has written, through one sidecar after the other.
func (w *world) checkGroupResumes(t *testing.T, c client, options ...string) {
	const partitions = 3
	w.createTopic(t, partitions)
	next := 0
	for _, broker := range w.sidecars {
		var unread []line.Record
		for partition := range partitions {
			records := placed(samples(), int64(partition), int64(next))
			w.post(t, records)
			unread = append(unread, records...)
		}
		next += len(samples())
		c.requireReads(t, broker, unread, options...)
		for partition := range partitions {
			require.Equal(t, next, w.nextOffset(t, fmt.Sprintf(":%d/cursors/%s", partition, topic(t))), "the commit of partition %d", partition)
		}
	}
}

func (w *world) checkSASLOverTLS(t *testing.T, c client) {
	w.checkGateway(t, c, "token="+token)
}

func (w *world) checkClientCertificate(t *testing.T, c client) {
	files := w.Cert("client")
	keystore := writeFile(t, testutil.ReadFile(t, files.Key)+testutil.ReadFile(t, files.Cert))
	w.checkGateway(t, c, "ssl.keystore.type=PEM", "ssl.keystore.location="+keystore)
}

func (w *world) checkGateway(t *testing.T, c client, options ...string) {
	options = append(options, "ca="+w.CA().CertFile)
	w.createTopic(t, 1)
	sent := numbered(0, 10, 10)
	c.produce(t, w.gateway, sent, options...)
	c.requireReads(t, w.gateway, w.requireStored(t, c, sent), options...)
}

// checkLargeBatchIsSplit sends a batch that expands to 20 MB. Java limits a batch by its estimated compressed size, and
// splits it after MESSAGE_TOO_LARGE.
func (w *world) checkLargeBatchIsSplit(t *testing.T, c client) {
	producer := c.start(t, "produce", w.sidecars[0], "codec=zstd", "batch.size=1000000", "linger.ms=60000")
	refusals := w.requests(t, "MESSAGE_TOO_LARGE")
	// Each batch that compresses well lowers Java's estimate of the ratio by 0.005.
	small := numbered(0, 200, 8000)
	for i := range small {
		producer.send(small[i : i+1])
	}
	large := numbered(len(small), 400, 50_000)
	producer.send(large)
	producer.finish()
	require.Greater(t, w.requests(t, "MESSAGE_TOO_LARGE"), refusals)
	w.requireStored(t, c, append(small, large...))
}

// checkCooperativeGroup lets three members join and one leave. Only the partitions that must move may be revoked.
func (w *world) checkCooperativeGroup(t *testing.T, c client) {
	w.createTopic(t, 6)
	revoked := c.start(t, "cooperate", w.sidecars[0], "other="+w.sidecars[1]).finish()
	require.Equal(t, []string{"0", "3", "2", "2"}, revoked)
}
