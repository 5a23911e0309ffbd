package produce_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// receipt returns the receipt for the input record at the given offset. The topic and the queue have long names.
func receipt(input int) string {
	name := strings.Repeat("n", 120)
	m := record.Mark{Consumer: record.Consumer{Topic: name, Name: name, Queue: true}, Epoch: 1, Offset: record.Offset(input), Attempt: 1, Term: 1}
	return m.Token()
}

func output(topic string, input int) *logv1.TopicProduceRequest {
	req := single(to(topic, fmt.Sprint(input)))
	req.Done = receipt(input)
	return req
}

// Two workers produce an output for each input, mixed with ordinary records, and the leader's responses are lost.
func TestEachInputHasOneOutputThroughAFailover(t *testing.T) {
	for _, topic := range []string{"t", "default"} {
		withFixture(t, nil, func(t *testing.T, s fixture) {
			require.NoError(t, s.call(to("first", "x")).err) // from now on records share parts
			s.a.Set(func() { s.a.OnAcked = func(*nodev1.AppendRequest) error { s.a.Freeze(); return nil } })
			const inputs = 50
			errs := make(chan error)
			var want []string
			for i := range inputs {
				go func() { _, err := s.p.Topics.Produce(t.Context(), output(topic, i)); errs <- err }()
				go func() {
					_, err := s.p.Topics.ProduceBatch(t.Context(), &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{to(topic, fmt.Sprint(i))}, Done: receipt(i)})
					errs <- err
				}()
				synctest.Wait()
				go func() { _, err := send(t.Context(), s.p.Topics, to(topic, "plain")); errs <- err }()
				want = append(want, fmt.Sprint(i), "plain")
			}
			require.NotEmpty(t, s.TopicValues(topic))
			s.a.Kill()
			s.Lead("b")
			refused := 0
			for range 3 * inputs {
				if err := <-errs; err != nil {
					forwardtest.RequireReason(t, apierr.ReasonAlreadyDone, err)
					refused++
				}
			}
			require.Equal(t, inputs, refused)
			require.ElementsMatch(t, want, s.TopicValues(topic))
		})
	}
}

func TestStreamStopsAtAFinishedInput(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		s.Lead("")
		stream, err := s.p.Topics.ProduceStream(t.Context())
		require.NoError(t, err)
		for _, input := range []int{0, 1, 1, 2} {
			require.NoError(t, stream.Send(output("default", input)))
		}
		s.Lead("a")
		for err == nil {
			_, err = stream.Recv()
		}
		forwardtest.RequireReason(t, apierr.ReasonAlreadyDone, err)
		require.Equal(t, []string{"0", "1"}, s.Values())
	})
}

func TestSessionSeesTheOutputOfAQuickerWorker(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		_, err := forwardtest.NewProxy(t, s.Cluster, nil).Topics.Produce(t.Context(), output("t", 0))
		require.NoError(t, err)
		_, err = s.p.Topics.Produce(t.Context(), output("t", 0))
		forwardtest.RequireReason(t, apierr.ReasonAlreadyDone, err)
		require.EqualValues(t, 1, s.p.Forwarder.Sessions.Shared().Position())
	})
}

func TestMalformedDoneIsRefused(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		req := output("t", 0)
		req.Done += "\n"
		_, err := s.p.Topics.Produce(t.Context(), req)
		forwardtest.RequireReason(t, apierr.ReasonInvalid, err)
	})
}
