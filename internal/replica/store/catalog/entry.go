package catalog

import (
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/pkg/commitlog"
)

// BatchesOf returns the accepted batches of one entry as a pack stores them. They refer to data, unless it has them compressed.
func BatchesOf(data []byte, accepted []commitlog.Applied) ([]pack.Batch, error) {
	var r logReader
	onHeap := func(n int) []byte { return make([]byte, n) }
	batches := make([]pack.Batch, len(accepted))
	for i := range accepted {
		a := &accepted[i]
		batches[i] = BatchOf(a)
		if err := r.complete(&batches[i], a, &commitlog.RecordBatch{FirstOffset: a.FirstOffset, Records: data}, onHeap); err != nil {
			return nil, err
		}
	}
	return batches, nil
}
