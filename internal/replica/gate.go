package replica

import (
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/entry"
)

// UpgradeError refuses a feature that the cluster's format lacks. Nothing was changed.
type UpgradeError struct {
	Feature entry.Extension
	Topic   string
}

func (e *UpgradeError) Error() string {
	return fmt.Sprintf("%s (topic %q) needs format %d, to which this cluster has not switched: upgrade all nodes and proxies, and run logd operator upgrade",
		e.Feature, e.Topic, e.Feature.Format())
}
