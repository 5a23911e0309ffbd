package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWhichAddressIsAdvertised(t *testing.T) {
	docker := candidate{host: "172.17.0.1", device: "docker0", isBridge: true}
	idle := candidate{host: "172.17.0.1", device: "docker0", isBridge: true, isDown: true}
	lan, other := candidate{host: "10.0.0.5", device: "eth0"}, candidate{host: "192.168.0.5", device: "eth1"}
	route, bridged := lan, docker
	route.hasDefaultRoute, bridged.hasDefaultRoute = true, true
	for name, c := range map[string]struct {
		all     []candidate
		want    string
		wantErr []string
	}{
		"none":                            {wantErr: []string{"no private address"}},
		"one":                             {all: []candidate{lan}, want: "10.0.0.5"},
		"with containers":                 {all: []candidate{docker, lan}, want: "10.0.0.5"},
		"containers alone":                {all: []candidate{docker}, wantErr: []string{"advertise_addr: required", "172.17.0.1 of docker0"}},
		"no containers run":               {all: []candidate{idle}, wantErr: []string{"172.17.0.1 of docker0"}},
		"the default route":               {all: []candidate{docker, other, route}, want: "10.0.0.5"},
		"the default route uses a bridge": {all: []candidate{other, bridged}, want: "172.17.0.1"},
		"two networks":                    {all: []candidate{lan, other}, wantErr: []string{"10.0.0.5 of eth0, 192.168.0.5 of eth1"}},
		"two addresses of one device":     {all: []candidate{lan, {host: "fd00::5", device: "eth0"}}, want: "10.0.0.5"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := chooseAddress(c.all, "advertise_addr")
			require.Equal(t, c.want, got)
			if c.wantErr == nil {
				require.NoError(t, err)
			}
			for _, part := range c.wantErr {
				require.ErrorContains(t, err, part)
			}
		})
	}
}
