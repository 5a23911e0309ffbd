package config

import "net/url"

// Telemetry is where traces go, and how many.
type Telemetry struct {
	// The URL of an OTLP/gRPC collector: http://host:4317 for plaintext, or https://. Empty:
	// OpenTelemetry's variables decide; without them, no traces.
	OTLPEndpoint string `hcl:"otlp_endpoint,optional"`
	// The share of traces to record, 0 to 1. A trace that a client starts follows the client's decision. A high share
	// costs CPU time and storage, and a low one misses rare failures.
	SampleRatio float64 `hcl:"sample_ratio,optional"`
}

func defaultTelemetry() Telemetry { return Telemetry{SampleRatio: 1} }

func (v *validator) telemetry(t Telemetry) {
	u, err := url.Parse(t.OTLPEndpoint)
	hasHost := err == nil && u.Host != ""
	isHTTP := hasHost && (u.Scheme == "http" || u.Scheme == "https")
	if t.OTLPEndpoint != "" && !isHTTP {
		v.add("telemetry.otlp_endpoint", "%q: a URL, like http://127.0.0.1:4317 (plaintext) or https://collector.example.net:4317", t.OTLPEndpoint)
	}
	if !(t.SampleRatio >= 0 && t.SampleRatio <= 1) {
		v.add("telemetry.sample_ratio", "%v: write a number from 0 (trace nothing) to 1 (trace everything)", t.SampleRatio)
	}
}
