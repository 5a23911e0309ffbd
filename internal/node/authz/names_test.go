package authz_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/authz"
)

func TestAPartitionHasThePermissionsOfItsTopic(t *testing.T) {
	for model, policy := range map[string]string{
		"":                                     "p, alice, orders, consume",
		bookModel:                              "p, alice, orders, consume",
		withDenyRules(bookModel, allowAndDeny): "p, alice, *, consume, allow\np, alice, orders.dead, consume, deny",
	} {
		a := open(t, model, policy)
		g, err := a.Check(named("client", "alice"), "/log.v1.Topics/Consume")
		require.NoError(t, err)
		for _, name := range []string{"orders:0", "orders:999"} {
			_, err = a.CheckTopic(g, name)
			require.NoError(t, err)
			require.True(t, g.Visible()(name))
		}
		_, err = a.CheckTopic(g, "orders:1.dead")
		require.ErrorContains(t, err, "alice, orders.dead, consume")
		require.False(t, g.CanSee("orders:1.dead"))
	}
}

func TestAGroupNeedsARuleForItsEscapedName(t *testing.T) {
	for _, model := range []string{"", bookModel} {
		a := open(t, model, "p, gateway, *, impersonate\np, alice, billing, consume.group\np, alice, my:20app, consume\np, alice, orders, consume.read")
		g, err := a.Check(through("gateway", "alice"), "/node.v1.Kafka/JoinGroup")
		require.NoError(t, err)
		for group, want := range map[string]bool{
			"billing": true, "my app": true, "billing ": false, "my:20app": false, "orders": false, "*": false, "?": false, "": false,
		} {
			_, err := a.CheckGroup(g, group)
			require.Equal(t, want, err == nil, "%q: %v", group, err)
			require.Equal(t, want, g.CanUseGroup(group), "%q", group)
		}
		_, err = a.CheckGroup(g, "billing ")
		require.ErrorContains(t, err, "p, alice, billing:20, consume.group")
		require.False(t, g.CanSee("billing"))
	}
}

func TestTheNamesThatARuleMayHave(t *testing.T) {
	for rule, wantErr := range map[string]string{
		"__debezium-heartbeat.*, produce": "",
		"my:20*, consume.group":           "",
		"orders:1, produce":               "write orders",
		"orders:1, consume":               "write orders",
		"orders:*, produce":               "a topic's name",
		".*, produce":                     "* alone",
		"my app, consume.group":           "my:20app",
	} {
		err := authz.Verify(write(t, "", "p, alice, "+rule).Files)
		if wantErr == "" {
			require.NoError(t, err, rule)
		} else {
			require.ErrorContains(t, err, wantErr, rule)
		}
	}
}
