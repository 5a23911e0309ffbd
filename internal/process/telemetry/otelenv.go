package telemetry

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// Collector says where traces go. The zero value means nowhere.
type Collector struct {
	URL  string // http://host:port for plaintext, or https://
	HTTP bool   // use OTLP/HTTP instead of OTLP/gRPC
}

// TraceCollector returns the collector from the configuration, which uses OTLP/gRPC, or otherwise
// the one from OpenTelemetry's environment variables. An error is about those variables; the
// program can work without traces.
func TraceCollector(configured string, getenv func(string) string) (Collector, error) {
	env := func(name string) string { return strings.TrimSpace(getenv(name)) }
	if strings.EqualFold(env("OTEL_SDK_DISABLED"), "true") {
		return Collector{}, nil
	}
	exporters := strings.Split(strings.ReplaceAll(env("OTEL_TRACES_EXPORTER"), " ", ""), ",")
	switch {
	case slices.Contains(exporters, "none"):
		return Collector{}, nil
	case configured != "":
		return Collector{URL: configured}, nil
	case exporters[0] != "" && !slices.Contains(exporters, "otlp"):
		return Collector{}, fmt.Errorf("OTEL_TRACES_EXPORTER=%s: only otlp and none are supported", env("OTEL_TRACES_EXPORTER"))
	}
	// Variables for traces take precedence over the general ones.
	otlpVar := func(name string) string {
		if v := env("OTEL_EXPORTER_OTLP_TRACES_" + name); v != "" {
			return v
		}
		return env("OTEL_EXPORTER_OTLP_" + name)
	}
	endpoint := otlpVar("ENDPOINT")
	if endpoint == "" {
		return Collector{}, nil
	}
	if !strings.Contains(endpoint, "://") {
		scheme := "https://"
		if strings.EqualFold(otlpVar("INSECURE"), "true") {
			scheme = "http://"
		}
		endpoint = scheme + endpoint
	}
	if err := checkCollector(endpoint); err != nil {
		return Collector{}, fmt.Errorf("OTEL_EXPORTER_OTLP_ENDPOINT: %w", err)
	}
	switch protocol := otlpVar("PROTOCOL"); protocol {
	case "", "grpc":
		return Collector{URL: endpoint}, nil
	case "http/protobuf":
		if env("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") == "" { // if set, this variable already includes the path
			endpoint = strings.TrimSuffix(endpoint, "/") + "/v1/traces"
		}
		return Collector{URL: endpoint, HTTP: true}, nil
	default:
		return Collector{}, fmt.Errorf("OTEL_EXPORTER_OTLP_PROTOCOL=%s: only grpc and http/protobuf are supported", protocol)
	}
}

func checkCollector(endpoint string) error {
	u, err := url.Parse(endpoint)
	if err == nil && (u.Host == "" || !slices.Contains([]string{"http", "https"}, u.Scheme)) {
		err = errors.New("it is not http://host:port or https://host:port")
	}
	if err != nil {
		return fmt.Errorf("otlp endpoint %q: %w", endpoint, err)
	}
	return nil
}
