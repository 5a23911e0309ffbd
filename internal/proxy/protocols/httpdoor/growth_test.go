package httpdoor_test

import (
	"cmp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// poller lists a topic as the manual says, and copies the headers of each response into its next request.
type poller struct {
	proxyClient
	records, query string
}

func (p *poller) poll(params string) string {
	page := p.get(p.records + cmp.Or(p.query, "?from=earliest") + params).expect(200)
	h := page.header
	p.query = "?from=" + h.Get("Logd-Next") + "&clean_offset=" + h.Get("Logd-Clean-Offset") + "&topic_id=" + h.Get("Logd-Topic-Id")
	return page.values()
}

func TestReadersGoOnWhenATopicGrows(t *testing.T) {
	c := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes, o.Heartbeat, o.Logger = 1, 0, nil })
	s := fixture{t, c}.start()
	grow := func(topic string) {
		s.do("PATCH", topic+"?partitions=2", "").expect(200)
		s.post(topic+":1/records", linesOf("xy"), asLines).expect(200)
		s.post(topic+":0/records", "z").expect(200)
	}

	t.Run("pollers", func(t *testing.T) {
		const topic = "/v1/topics/polled"
		s.put(topic, "").expect(201)
		waiting := poller{proxyClient: s, records: topic + "/records"}
		behind, current := waiting, waiting
		require.Empty(t, waiting.poll(""))
		s.post(topic+"/records", linesOf("abc"), asLines).expect(200)
		require.Equal(t, "a", behind.poll("&n=1"))
		require.Equal(t, "abc", current.poll(""))
		fromBefore := current.query
		grow(topic)

		require.Equal(t, "abcxyz", waiting.poll(""))
		require.Equal(t, "xyz", current.poll(""))
		require.Empty(t, current.poll(""))
		require.Equal(t, "bcx", behind.poll("&n=3"))
		require.Equal(t, "xy|z", s.pages(topic+"/records", fromBefore+"&n=2"))
		tail := s.tail(topic + "/records" + behind.query)
		tail.next(`id: \S+ $`)
		tail.next(`id: .*"value":"y"`)
		require.Equal(t, "yz", behind.poll(""))
		s.post(topic+":1/records", "w").expect(200)
		require.Equal(t, "w", current.poll(""))

		// No reader of the topic's one partition has seen z, which is at offset 3.
		s.get(topic+"/records?from=4").expect(409, "PARTITIONED", "Logd-Next", "polled:0")
		s.get(topic+"/records?from=4", asEvents).expect(409, "PARTITIONED")
		s.get(topic+"/records?from=3&order=newest").expect(409, "PARTITIONED", "order=newest")
		s.get(topic+"/records"+current.query+"&order=newest").expect(400, "bookmark")
		s.post(topic+":1/trim?before=1", "").expect(200)
		s.get(topic+"/records"+fromBefore).expect(416, "OFFSET_OUT_OF_RANGE")
	})

	t.Run("an empty poll has all records", func(t *testing.T) {
		const topic = "/v1/topics/filled"
		s.put(topic+"?partitions=2", "").expect(201)
		half := strings.Repeat("h", 600<<10)
		s.post(topic+":0/records", half).expect(200)
		s.post(topic+":1/records", half).expect(200)
		p := poller{proxyClient: s, records: topic + "/records"}
		require.Len(t, p.poll(""), 2*len(half), "the page is full before it knows that its range has ended")
		s.post(topic+":1/records", "a").expect(200)
		require.Equal(t, "a", p.poll(""))
	})

	t.Run("links", func(t *testing.T) {
		const topic = "/v1/topics/linked"
		const records = topic + "/records"
		s.post(records, linesOf("abcde"), asLines).expect(200)
		oldest := s.get(records + "?n=2").nextQuery()
		newest := s.get(records + "?n=2&order=newest").nextQuery()
		grow(topic)
		require.Equal(t, "cd|e", s.pages(records, oldest))
		require.Equal(t, "cb|a", s.pages(records, newest))
		s.get(records+strings.Replace(oldest, "until=5", "until=6", 1)).expect(409, "PARTITIONED", "linked:0")
		s.get(records+"?until=2").expect(409, "PARTITIONED")
	})

	t.Run("a list in flight", func(t *testing.T) {
		const topic = "/v1/topics/inflight"
		const count = 40 // more than all buffers between the node and this client hold
		for range count {
			s.post(topic+"/records", strings.Repeat("v", 1000<<10)).expect(200)
		}
		list, err := s.send("GET", topic+"/records", "")
		require.NoError(t, err)
		grow(topic)
		require.Equal(t, count, strings.Count(readAll(t, list.rest), "\n"))
	})
}
