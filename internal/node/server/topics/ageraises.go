package topics

import (
	"time"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func describeRaises(t *catalog.Topic) (raises []*logv1.AgeRaise) {
	for _, r := range t.AgeRaises.List() {
		raises = append(raises, &logv1.AgeRaise{Time: r.Time, RetainSeconds: uint64(r.Age / time.Second), Next: uint64(r.Next)})
	}
	return raises
}
