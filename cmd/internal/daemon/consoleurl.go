package daemon

import (
	"net"
	"strings"

	"github.com/logd-io/logd/internal/clients/cli"
)

// ConsoleFacts returns the web console's URL for a listener that was configured with one address and is bound to
// another. It returns nothing for a unix socket, which a browser cannot open.
func ConsoleFacts(configured, bound string, tls bool) []cli.Fact {
	_, port, err := net.SplitHostPort(bound)
	if err != nil || strings.Contains(bound, "/") {
		return nil
	}
	host, _, _ := net.SplitHostPort(configured)
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "localhost" // some browsers refuse 0.0.0.0
	}
	scheme := "http://"
	if tls {
		scheme = "https://"
	}
	return []cli.Fact{{Name: "Console", Value: scheme + net.JoinHostPort(host, port) + "/ui/"}}
}
