package config_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

func TestRateLimitsTellUnsetFromUnlimited(t *testing.T) {
	plain, err := config.LoadServe(config.From{})
	require.NoError(t, err)
	file := write(t, t.TempDir(), "s.hcl", `rate_limit "sso:billing:*" {
	  produce_rate = "10MiB"
	  request_rate = 0
	}`)
	c, err := config.LoadServe(config.From{Paths: []string{file}})
	require.NoError(t, err)
	require.Equal(t, []config.RateLimit{{Principal: "sso:billing:*", ProduceRate: new(10 * config.MiB), RequestRate: new(0)}}, c.Proxy().RateLimits)
	require.Contains(t, c.Settings(), config.Setting{Path: "rate_limit.sso:billing:*.produce_rate", Value: `"10MiB"`, From: file + ":2"})

	live, restart := plain.Changed(c)
	require.Equal(t, []string{"rate_limit"}, live)
	require.Empty(t, restart)
}

func TestMistakesInRateLimits(t *testing.T) {
	for text, want := range map[string]string{
		`rate_limit "a*b" { request_rate = 10 }`:                      "a star before its end",
		`rate_limit "a**" { request_rate = 10 }`:                      "a star before its end",
		`rate_limit "a, b" { request_rate = 10 }`:                     "matches no principal",
		`rate_limit "" { request_rate = 10 }`:                         "matches no principal",
		`rate_limit "a" {}`:                                           "sets no rate",
		`rate_limit "a" { produce_rate = 10 }`:                        "rate_limit.a.produce_rate: 10B is out of range",
		`rate_limit "a" { consume_rate = "fast" }`:                    "rate_limit.a.consume_rate",
		`rate_limit "a" { request_rate = 5000000000 }`:                "rate_limit.a.request_rate: 5000000000 is out of range",
		"rate_limit \"a\" { request_rate = 10 }\nrate_limit \"a\" {}": "There is a rate_limit a block in this file already",
	} {
		_, err := config.LoadNode(config.From{Paths: []string{write(t, t.TempDir(), "n.hcl", minimal+text+"\n")}})
		require.ErrorContains(t, err, want, text)
	}
}
