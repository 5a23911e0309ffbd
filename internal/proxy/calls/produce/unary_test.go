package produce_test

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestProduce(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
		cfg.Relay.Principal = func(context.Context) (string, error) { return "al ice%", nil }
	})
	for i := range 10 {
		var hdr metadata.MD
		resp, err := p.Produce(forwardtest.Context(t, 5*time.Second), forwardtest.Request(fmt.Sprint("r", i)), grpc.Header(&hdr))
		require.NoError(t, err)
		require.EqualValues(t, i, resp.Offset)
		require.Equal(t, []string{fmt.Sprintf("%s:%d", forwardtest.ClusterID, i+1)}, hdr["logd-position"])
	}
	require.Equal(t, []string{"r0", "r1", "r2", "r3", "r4", "r5", "r6", "r7", "r8", "r9"}, c.Values())
	require.Equal(t, []string{"al%20ice%25"}, c.Nodes["a"].Metadata[0]["logd-original-principal"])
	require.Equal(t, []string{forwardtest.ClusterID}, c.Nodes["a"].Metadata[0]["logd-cluster"])
	require.Equal(t, 1, c.Nodes["a"].Streams)
}

func TestProduceBatchStreamWaitingRecords(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	c.Nodes["a"].Freeze()
	p := forwardtest.NewProxy(t, c, nil)
	s, err := p.ProduceStream(forwardtest.Context(t, 20*time.Second))
	require.NoError(t, err)
	const n = 1000
	for i := range n {
		require.NoError(t, s.Send(forwardtest.Request(strconv.Itoa(i))))
	}
	require.NoError(t, s.CloseSend())
	awaitHeld(t, p, n)
	c.Nodes["a"].Thaw()
	for i := range n {
		resp, err := s.Recv()
		require.NoError(t, err)
		require.EqualValues(t, i, resp.Offset)
	}
	_, err = s.Recv()
	require.ErrorIs(t, err, io.EOF)
	require.Less(t, len(c.Batches), n/2)
	for i, v := range c.Values() {
		require.Equal(t, strconv.Itoa(i), v)
	}
}

// rawCodec sends and receives bytes, for requests that generated code would not send.
type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}

func (rawCodec) Unmarshal(b mem.BufferSlice, v any) error {
	*v.(*[]byte) = b.Materialize()
	return nil
}

var _ encoding.CodecV2 = rawCodec{}

func TestProduceContent(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Produce.MaxRecordBytes = 1000 })
	send := func(req []byte) error {
		var reply []byte
		return p.Conn.Invoke(forwardtest.Context(t, 5*time.Second), "/log.v1.Log/Produce", req, &reply, grpc.ForceCodecV2(rawCodec{}))
	}
	field := func(num protowire.Number, b []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, num, protowire.BytesType), b)
	}
	badKey := field(1, field(6, field(1, []byte{0xff, 0xfe})))
	for name, tc := range map[string]struct {
		req   []byte
		field string // the field that the refusal names; "-": the request is accepted
		want  string // the value stored
	}{
		"empty record":               {field(1, nil), "-", ""},
		"no record":                  {nil, "-", ""},
		"record in two pieces":       {append(field(1, field(1, []byte("x"))), field(1, field(5, []byte("k")))...), "-", "x"},
		"largest record":             {field(1, field(1, []byte(strings.Repeat("x", 997)))), "-", strings.Repeat("x", 997)},
		"too large":                  {field(1, field(1, []byte(strings.Repeat("x", 998)))), "record", ""},
		"unknown fields":             {append(field(1, append(field(1, []byte("u")), field(99, []byte("z"))...)), field(77, []byte("q"))...), "-", "u"},
		"truncated request":          {[]byte{0x0a, 0x05, 0x0a}, "record", ""},
		"garbage":                    {[]byte{0xff, 0xff, 0xff}, "", ""},
		"truncated value":            {field(1, []byte{0x0a, 0x05, 'x'}), "record", ""},
		"value of a wrong wire type": {field(1, []byte{0x08, 0x05}), "record", ""},
		"malformed header":           {field(1, field(6, []byte{0x0a, 0x09})), "record.headers", ""},
		"header key not UTF-8":       {badKey, "record.headers.key", ""},
		"unfinished group":           {field(1, []byte{0x53}), "record", ""},
		"group":                      {field(1, []byte{0x53, 0x54}), "record", ""},
	} {
		t.Run(name, func(t *testing.T) {
			before := len(c.Values())
			err := send(tc.req)
			if tc.field == "-" {
				require.NoError(t, err)
				vs := c.Values()
				require.Len(t, vs, before+1)
				require.Equal(t, tc.want, vs[before])
				return
			}
			forwardtest.RequireReason(t, apierr.ReasonInvalid, err)
			info, _ := apierr.From(err)
			require.Equal(t, tc.field, info.Metadata[apierr.KeyField])
			require.Len(t, c.Values(), before)
		})
	}
}

// A record that the leader refuses does not fail the other records of its batch.
func TestRefusedRecordFailsAlone(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	n := c.Nodes["a"]
	n.OnAppend = func(r *nodev1.AppendRequest) error {
		if strings.Contains(string(r.Parts[0].Records), "bad") {
			return apierr.Invalid{Field: "record", Why: "bad"}
		}
		return nil
	}
	n.Freeze()
	p := forwardtest.NewProxy(t, c, nil)
	errs := map[string]<-chan error{}
	for i := range 50 {
		v := fmt.Sprint("good", i)
		if i%17 == 3 {
			v = fmt.Sprint("bad", i)
		}
		errs[v] = forwardtest.ProduceAsync(t, p, v)
	}
	n.Thaw()
	good := 0
	for v, got := range errs {
		if err := <-got; strings.HasPrefix(v, "bad") {
			forwardtest.RequireReason(t, apierr.ReasonInvalid, err)
		} else {
			require.NoError(t, err)
			good++
		}
	}
	require.Len(t, c.Values(), good)
}

func TestARequestIDHoldsThroughAnotherProxy(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	p1, p2 := forwardtest.NewProxy(t, c, nil), forwardtest.NewProxy(t, c, nil)
	var wg sync.WaitGroup
	for i := range 20 {
		wg.Go(func() {
			_, err := p1.Produce(forwardtest.Context(t, 10*time.Second, "logd-request-id", fmt.Sprint("id", i)), forwardtest.Request(fmt.Sprint(i)))
			require.NoError(t, err)
		})
	}
	wg.Wait()
	vs := c.Values()
	require.Len(t, vs, 20)
	for off, v := range vs {
		resp, err := p2.Produce(forwardtest.Context(t, 10*time.Second, "logd-request-id", "id"+v), forwardtest.Request(v))
		require.NoError(t, err)
		require.EqualValues(t, off, resp.Offset)
	}
	require.Len(t, c.Values(), 20)

	_, err := p1.Produce(forwardtest.Context(t, 10*time.Second, "logd-request-id", strings.Repeat("x", 513)), forwardtest.Request("x"))
	forwardtest.RequireReason(t, apierr.ReasonInvalid, err)
	s, err := p1.ProduceStream(forwardtest.Context(t, 10*time.Second, "logd-request-id", "x"))
	require.NoError(t, err)
	_, err = s.Recv()
	forwardtest.RequireReason(t, apierr.ReasonInvalid, err)
}
