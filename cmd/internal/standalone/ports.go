package standalone

import (
	"errors"
	"net"
	"strings"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	dto "github.com/prometheus/client_model/go"

	"github.com/logd-io/logd/internal/process/telemetry"
)

const loopback = "127.0.0.1"

// listenRPC binds the node's port on loopback. Unless the operator has chosen the port, address has the one of the
// last start, which another program may have taken since.
func (s *Server) listenRPC(network, address string) (net.Listener, error) {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	lis, err := net.Listen(network, net.JoinHostPort(loopback, port))
	if errors.Is(err, syscall.EADDRINUSE) && s.conf.Ports.RPC == 0 {
		return net.Listen(network, net.JoinHostPort(loopback, "0"))
	}
	return lis, err
}

// openAdmin opens the node's admin server for the whole process.
func (s *Server) openAdmin(o telemetry.AdminOptions) (*telemetry.Admin, error) {
	s.reloadNode = o.Reload
	o.Ready = s.NotReady
	o.Reload = s.Reload
	o.Logger = s.deps.Logger.Named("admin") // logd monitor needs the process's own type of logger
	o.Gatherer = prometheus.Gatherers{o.Gatherer, prometheus.GathererFunc(s.gatherProxy)}
	admin, err := telemetry.OpenAdmin(o)
	if errors.Is(err, syscall.EADDRINUSE) && (s.conf.Ports.Admin == 0 || !s.conf.IsSet("ports.admin")) {
		o.Logger.Warn("the admin port is in use, so the system chooses another; set ports.admin for a fixed one", "address", o.Address)
		o.Address = net.JoinHostPort(s.conf.BindAddr, "0")
		return telemetry.OpenAdmin(o)
	}
	return admin, err
}

// newProxyRegistry returns a registry with logproxy_build_info, by which the dashboards find a proxy. The node's
// registry has the metrics of the process.
func newProxyRegistry(build telemetry.Build) *prometheus.Registry {
	reg := telemetry.NewRegistry("logproxy", build)
	reg.Unregister(collectors.NewGoCollector())
	reg.Unregister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return reg
}

// gatherProxy returns the proxy's metrics. It adds a label to those whose names the node may use too.
func (s *Server) gatherProxy() ([]*dto.MetricFamily, error) {
	families, err := s.proxyMetrics.Gather()
	for _, f := range families {
		if strings.HasPrefix(f.GetName(), "logproxy_") {
			continue
		}
		for _, m := range f.Metric {
			m.Label = append([]*dto.LabelPair{{Name: new("part"), Value: new("proxy")}}, m.Label...)
		}
	}
	return families, err
}
