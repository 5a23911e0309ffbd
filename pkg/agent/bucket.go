package agent

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3"
)

// OpenBucket returns the store that b describes. It makes no request. metrics may be nil.
func OpenBucket(b config.Bucket, metrics prometheus.Registerer) (*s3.Store, error) {
	return s3.Open(s3.Options{
		URL: b.URL, Endpoint: b.Endpoint, Region: b.Region, CAFile: b.CAFile, AddressingStyle: b.AddressingStyle, KMSKey: b.KMSKey,
		CredentialsFile: b.CredentialsFile, MetadataService: b.MetadataService, Registerer: metrics,
	})
}

// nodeBucket returns the node's store, or nil if it has none.
func nodeBucket(cfg *config.Node, metrics prometheus.Registerer) (_ *s3.Store, found config.Findings) {
	if cfg.Bucket.URL == "" {
		return nil, nil
	}
	// The budget may depend on the machine, so Validate cannot check this.
	if cache, budget := cfg.BucketCache(), cfg.MemoryBudget(); budget != 0 && cache > budget/2 {
		found = append(found, config.Finding{
			Path: "bucket.cache_size", Err: fmt.Errorf("%v is over half of the node's memory budget of %v: lower it, or raise limits.memory", cache, budget),
		})
	}
	store, err := OpenBucket(cfg.Bucket, metrics)
	if err != nil {
		found = append(found, config.Finding{Path: "bucket", Err: err})
	}
	return store, found
}

func (a *Agent) openBucket() error {
	store, found := nodeBucket(&a.cfg, a.deps.Registry)
	if b := a.cfg.Bucket; store != nil {
		a.closers.push(store)
		for _, warning := range store.Warnings() {
			a.logger.Warn(warning)
		}
		a.bucket = bucket.Config{
			Store: store, LocalBytes: int64(b.LocalSize), CacheBytes: int64(a.cfg.BucketCache()),
			PointInterval: b.RestorePointInterval, DeleteDelay: b.DeleteDelay,
		}
	}
	return found.Err()
}
