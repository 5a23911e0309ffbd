package config_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

func TestKafkaListen(t *testing.T) {
	for entries, why := range map[string]string{
		"127.0.0.1:9092, [::1]:9092 = localhost:19092": "",
		":9092":                       "-plaintext",
		"127.0.0.1:8410":              "bound twice",
		"9092":                        "port",
		"PLAINTEXT://localhost:9092":  "without a scheme",
		"localhost:9092=":             "advertised address",
		"localhost:9092=:9092":        "advertised address",
		"localhost:9092=0.0.0.0:9092": "cannot be reached",
	} {
		_, err := config.LoadServe(config.From{Flags: map[string]string{"kafka.listen": entries}})
		if why == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, why, entries)
		}
	}
	exposed := config.Kafka{Listen: []string{":9092"}}
	require.ErrorContains(t, exposed.Check(config.Listener{}), "needs TLS")
	require.NoError(t, exposed.Check(config.Listener{AllowPlaintext: true, TokenFile: "tokens"}))
}

func TestKafkaDefaultPartitions(t *testing.T) {
	require.NoError(t, config.Kafka{DefaultPartitions: 1000}.Check(config.Listener{}))
	for _, count := range []int{-1, 1001} {
		require.ErrorContains(t, config.Kafka{DefaultPartitions: count}.Check(config.Listener{}), "kafka.default_partitions")
	}
}
