package monitor

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestGroupsHaveWholeLagsAndBoundedSeries(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var e fakeCatalog
		for p := range 300 {
			e.add(record.RowName("orders", p), "restored", false, 990).Committed.IsCreator = p > 0
		}
		e.add("orders", "restored", true, 100)
		e.add("orders", "native", false, 100)
		for i := range 1500 {
			g := catalog.KafkaGroup{HasRow: true}
			g.Name = fmt.Sprint("g", i)
			g.State = entry.GroupStable
			g.Version = uint64(i)
			g.MemberCount = 1
			e.groups = append(e.groups, g)
			e.add("views", g.Name, false, 999)
		}
		e.groups[7].State = entry.GroupPreparing
		e.groups[1499].MemberCount = 0

		v := e.surveyor().survey().groups
		require.Len(t, v.lags, maxGroupLags)
		require.Equal(t, []groupLag{{groupTopic{"restored", "orders"}, 3000, 0}, {groupTopic{"g0", "views"}, 1, 0}}, v.lags[:2])
		require.EqualValues(t, 501, v.unnamedLag)
		require.Len(t, v.named, maxNamedGroups)
		require.Equal(t, []string{"g7", "g1498"}, []string{v.named[0].Name, v.named[1].Name})
	})
}
