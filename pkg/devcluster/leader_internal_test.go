package devcluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
)

func TestADeposedLeaderIsNotReturned(t *testing.T) {
	old, next := &Node{Name: "old"}, &Node{Name: "next"}
	for name, c := range map[string]struct {
		next replica.View
		want *Node
	}{
		"the other node follows":        {replica.View{Term: 2, LeaderID: "old"}, old},
		"the other node is a candidate": {replica.View{Term: 3}, old},
		"the other node has just won":   {replica.View{Term: 3, LeaderID: "next"}, nil},
		"the other node leads":          {replica.View{Term: 3, LeaderID: "next", IsLeader: true}, next},
	} {
		views := map[*Node]replica.View{old: {Term: 2, LeaderID: "old", IsLeader: true}, next: c.next}
		require.Same(t, c.want, latestLeader(views), name)
	}
}
