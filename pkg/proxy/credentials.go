package proxy

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/proxy/auth/oidc"
	"github.com/logd-io/logd/internal/proxy/auth/tokens"
)

// openTokens loads the token file and the issuers, if the listener has them. keysDir keeps the issuers' keys.
func (p *Proxy) openTokens(keysDir string, reg prometheus.Registerer) (err error) {
	l := p.cfg.Listener
	if l.TokenFile != "" {
		p.tokens, err = tokens.Open(l.TokenFile)
		if err != nil {
			return fmt.Errorf("listener.token_file: %w", err)
		}
	}
	// Every proxy registers the metrics of both, which have no series then. The reference lists what is registered.
	issuers, err := oidc.Open(oidc.Config{Issuers: l.JWT, Dir: keysDir, Logger: p.log.Named("jwt"), Registerer: reg})
	if err != nil {
		return err
	}
	if len(l.JWT) > 0 {
		p.issuers = issuers
	}
	return reg.Register(tokenExpiries{p.tokens})
}

// canAdmitNobody returns whether all clients need a JWT, and no issuer's keys are known. Such a proxy is not ready, so a
// rolling update during an issuer's outage leaves the old proxies running (J3).
func (p *Proxy) canAdmitNobody() bool {
	hasOnlyIssuers := p.issuers != nil && p.tokens == nil && acceptsOnlyTokens(p.cfg.Listener)
	return hasOnlyIssuers && !p.issuers.HasKeys()
}

var tokenExpiryDesc = prometheus.NewDesc("logproxy_token_expiry_timestamp_seconds",
	"When the next of a principal's tokens in listener.token_file expires, as Unix time. Expired tokens do not count.",
	[]string{"principal"}, nil)

// tokenExpiries is the metric of a token file. It has a series for each principal with a token that will expire.
type tokenExpiries struct{ file *tokens.File }

func (tokenExpiries) Describe(out chan<- *prometheus.Desc) { out <- tokenExpiryDesc }

func (e tokenExpiries) Collect(out chan<- prometheus.Metric) {
	for principal, expires := range e.file.Expiries() {
		out <- prometheus.MustNewConstMetric(tokenExpiryDesc, prometheus.GaugeValue, float64(expires.Unix()), principal)
	}
}
