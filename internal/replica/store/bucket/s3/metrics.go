package s3

import (
	"context"
	"errors"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/logd-io/logd/internal/replica/store/bucket"
)

type metrics struct {
	requests             *prometheus.CounterVec
	duration             *prometheus.HistogramVec
	uploaded, downloaded prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) metrics {
	with := promauto.With(reg)
	transferred := with.NewCounterVec(prometheus.CounterOpts{
		Name: "logd_bucket_transferred_bytes_total", Help: "Bytes of the bodies sent to the bucket (upload) and received from it (download).",
	}, []string{"direction"})
	m := metrics{
		requests: with.NewCounterVec(prometheus.CounterOpts{
			Name: "logd_bucket_requests_total",
			Help: "Requests to the bucket, including retries, by result: ok, not_found, changed, canceled, throttled, denied or error.",
		}, []string{"op", "result"}),
		duration: with.NewHistogramVec(prometheus.HistogramOpts{
			Name: "logd_bucket_request_duration_seconds", Help: "Time from the start of a request to the bucket until its response begins.",
			Buckets: []float64{.005, .01, .025, .05, .1, .25, .5, 1, 2.5, 10, 30},
		}, []string{"op"}),
		uploaded: transferred.WithLabelValues("upload"), downloaded: transferred.WithLabelValues("download"),
	}
	for _, op := range []operation{opPut, opGet, opLoad, opReplace, opList, opDelete} { // so that rate() sees the first failure
		m.duration.WithLabelValues(op.name)
		for _, result := range []string{"ok", "throttled", "denied", "error"} {
			m.requests.WithLabelValues(op.name, result)
		}
	}
	return m
}

func resultOf(err error) string {
	e, isRefusal := errors.AsType[*responseError](err)
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, bucket.ErrNotFound):
		return "not_found"
	case errors.Is(err, bucket.ErrChanged):
		return "changed"
	case errors.Is(err, context.Canceled):
		return "canceled"
	case isRefusal && e.isThrottled():
		return "throttled"
	case isRefusal && (e.blamesAccessKey() || e.status == http.StatusForbidden):
		return "denied"
	}
	return "error"
}
