package backup

import (
	"bytes"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestAPlanOfManyPagesGivesTheSameBackup(t *testing.T) {
	c := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 })
	certs, err := tlsconf.Load(c.Files(tlsconf.RoleAdmin))
	require.NoError(t, err)
	node, err := client.Dial(c.Nodes()[0].Addr(), certs.Client(tlsconf.ALPNgRPC, "", ""))
	require.NoError(t, err)
	defer node.Close()
	for i := range 6 {
		topic := node.Topic(fmt.Sprint("t", i%3))
		_, err := topic.Produce(t.Context(), &logv1.Record{Value: []byte("x")})
		require.NoError(t, err)
		_, err = topic.Cursor(fmt.Sprint("c", i)).Rewind(t.Context(), 1)
		require.NoError(t, err)
	}
	contents := func(topic string, pageBytes uint32) Contents {
		var file bytes.Buffer
		_, err := Write(t.Context(), node, &file, Options{Topic: topic, To: math.MaxUint64, Timeout: time.Minute, Progress: func(uint64) {}, pageBytes: pageBytes})
		require.NoError(t, err)
		v, err := Verify(&file, func(uint64) {})
		require.NoError(t, err)
		return v.Contents
	}
	for topic, want := range map[string]int{"": 6, "t1": 2} {
		paged := contents(topic, 1)
		require.Equal(t, contents(topic, 0), paged)
		require.Len(t, paged.Consumers, want)
		require.EqualValues(t, want, paged.Records)
	}
}
