package daemon

import (
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
)

// KafkaFacts returns a line for each entry of kafka.listen. bound has their addresses.
func KafkaFacts(entries, bound []string) (facts []cli.Fact) {
	for i, address := range bound {
		if _, advertised := config.SplitKafkaListen(entries[i]); advertised != "" {
			address += ", advertised as " + advertised
		}
		facts = append(facts, cli.Fact{Name: "Kafka", Value: address})
	}
	return facts
}
