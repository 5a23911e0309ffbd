package kafka_test

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
)

func TestANewerApiVersionsGetsTheListInVersion0(t *testing.T) {
	t.Parallel()
	conn := dial(t, start(t, oneNode).broker)
	conn.send(&kmsg.ApiVersionsRequest{Version: 99})
	refusal := receive[*kmsg.ApiVersionsResponse](conn, new(kmsg.ApiVersionsRequest))
	require.Equal(t, kerr.UnsupportedVersion.Code, refusal.ErrorCode)

	list := ask[*kmsg.ApiVersionsResponse](conn, &kmsg.ApiVersionsRequest{Version: 3})
	require.Zero(t, list.ErrorCode)
	require.Equal(t, refusal.ApiKeys, list.ApiKeys)
	require.Contains(t, list.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: kmsg.Produce.Int16(), MaxVersion: 9})
}

func TestEachAddressAdvertisesItself(t *testing.T) {
	t.Parallel()
	p := start(t, oneNode).addProxy(func(c *config.Proxy) { c.Kafka.Listen = []string{"127.0.0.1:0", "127.0.0.1:0=localhost:19092"} })
	for i, want := range []string{p.broker, "localhost:19092"} {
		found := ask[*kmsg.FindCoordinatorResponse](dial(t, p.KafkaAddrs()[i]), &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "g"})
		require.Equal(t, want, fmt.Sprintf("%s:%d", found.Host, found.Port))
	}
}

// KF9.
func TestABadFrameClosesOnlyItsConnection(t *testing.T) {
	t.Parallel()
	p := start(t, oneNode).addProxy()
	frame := func(size int32, key kmsg.Key, version int16, body ...byte) string {
		head := kbin.AppendInt16(kbin.AppendInt16(nil, key.Int16()), version)
		head = kbin.AppendString(kbin.AppendInt32(head, 1), key.Name())
		size = cmp.Or(size, int32(len(head)+len(body)))
		return string(slices.Concat(kbin.AppendInt32(nil, size), head, body))
	}
	other := dial(t, p.broker)
	for cause, sent := range map[string]string{
		"HTTP and gRPC are at":            "GET / HTTP/1.1\r\n\r\n",
		"the client uses TLS":             "\x16\x03\x01\x02\x00",
		"max.request.size":                frame(-1, kmsg.Produce, 3),
		"ends within its header":          frame(3, kmsg.Metadata, 1),
		"limit of 4194304":                frame(5<<20, kmsg.Metadata, 1),
		"exceeds the limit of 100000":     frame(0, kmsg.Metadata, 1, 0x7f, 0xff, 0xff, 0xff),
		"is malformed":                    frame(0, kmsg.Heartbeat, 0, 0x7f, 0xff),
		"does not serve the request Vote": frame(0, kmsg.Vote, 0),
		"versions 4 to 13, not 3":         frame(0, kmsg.Fetch, 3),
	} {
		conn := dial(t, p.broker)
		_, err := io.WriteString(conn, sent)
		require.NoError(t, err)
		conn.requireClosed()
		p.awaitLine(t, cause)
		require.NoError(t, conn.Close())
		require.NotEmpty(t, ask[*kmsg.ApiVersionsResponse](other, new(kmsg.ApiVersionsRequest)).ApiKeys)
	}
}
