package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func TestCompressionIsCopiedAndStopsNoOlderTarget(t *testing.T) {
	ctx, a, b := twoSites(t)
	events := a.Topic("events")
	must(events.CreateWith(ctx, client.TopicSettings{Compression: new(client.Zstd)}))
	produce := func() { must(events.Produce(ctx, &logv1.Record{Value: make([]byte, 64<<10)})) }
	produce()
	m := newMirror(a, b)
	seeInFormat(&m.target, entry.FormatExtended)
	require.NoError(t, m.run(ctx, &task{isCatchUp: true}))
	require.Empty(t, m.Last().Problems)
	require.NoError(t, checkEqual(a, b, "events"))
	require.Zero(t, b.copyOf("events").GetCompression())
	must(nodev1.NewMirrorClient(a.Conn()).Describe(ctx, &nodev1.DescribeRequest{Patterns: []string{"events"}})) // as the oldest mirror asks

	produce()
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.NoError(t, checkEqual(a, b, "events"))
	require.EqualValues(t, record.Zstd, b.copyOf("events").GetCompression())

	a.alterKafka("events", "compression.type", "producer")
	mirrorOnce(a, b)
	require.Zero(t, b.copyOf("events").GetCompression())
}

// If the mirror expected other settings than the target stores, it would send the binding again after each survey.
func TestTheMirrorExpectsWhatATargetMakesOfKafkasCompression(t *testing.T) {
	const settings = "compression.type=zstd\n"
	for format, want := range map[uint32]record.Compression{entry.FormatExtended: record.NoCompression, entry.Format5: record.Zstd} {
		for _, inSource := range []record.Compression{record.NoCompression, record.Zstd} {
			c := &comparison{target: &nodev1.Description{Format: format}}
			p := &pair{
				source: &nodev1.MirrorTopic{KafkaSettings: settings, Compression: uint32(inSource)},
				target: &nodev1.MirrorTopic{KafkaSettings: settings, Compression: uint32(want)},
			}
			require.Equal(t, want, c.configOf(p.source).Compression)
			require.False(t, c.hasOutdatedKafkaSettings(p))
		}
	}
}
