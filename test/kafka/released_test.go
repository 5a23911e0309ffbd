package kafka_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/test/promises"
)

// The listener still offers each version of each API, and each setting, that the last release offered. A client that is
// pinned to a version would otherwise stop, and so would a tool that declares a setting.
func TestReleasedKafka(t *testing.T) {
	t.Parallel()
	admin := topicAdmin{dial(t, start(t, oneNode).broker)}

	var versions []string
	for _, api := range ask[*kmsg.ApiVersionsResponse](admin.rawConn, &kmsg.ApiVersionsRequest{}).ApiKeys {
		for version := api.MinVersion; version <= api.MaxVersion; version++ {
			versions = append(versions, fmt.Sprintf("%02d %s v%02d", api.ApiKey, kmsg.NameForKey(api.ApiKey), version))
		}
	}
	promises.RequireKept(t, "kafka-apis", versions)

	admin.is(nil, admin.create("orders", 1))
	var settings []string
	for _, s := range admin.describe(kmsg.ConfigResourceTypeTopic, "orders").Configs {
		settings = append(settings, fmt.Sprint("topic ", s.Name, " ", s.ConfigType))
		require.Zero(t, admin.alter("orders", s.Name+"="+*s.Value), "tools write back the %s that they have read", s.Name)
	}
	broker := fmt.Sprint(admin.metadata(false).Brokers[0].NodeID)
	for _, s := range admin.describe(kmsg.ConfigResourceTypeBroker, broker).Configs {
		settings = append(settings, fmt.Sprint("broker ", s.Name, " ", s.ConfigType))
	}
	promises.RequireKept(t, "kafka-settings", settings)
}
