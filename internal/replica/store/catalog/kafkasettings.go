package catalog

import (
	"errors"

	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/wire/record"
)

// KafkaSettingsOf returns the settings of a partition together with Kafka's, which only partition 0 stores.
func (c *Catalog) KafkaSettingsOf(t *Topic) (kafkaconf.Topic, error) {
	base := record.BaseTopic(t.Name)
	if base == t.Name {
		return kafkaconf.Topic{Config: t.Config, Pairs: t.KafkaSettings}, nil
	}
	first, err := c.Find(base)
	if errors.Is(err, ErrNotFound) { // dead letters may lack partition 0
		return kafkaconf.Topic{Config: t.Config}, nil
	}
	return kafkaconf.Topic{Config: t.Config, Pairs: first.KafkaSettings}, err
}
