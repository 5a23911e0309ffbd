package catalog

import (
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/replica/pack"
)

// BatchesOf returns the accepted batches of one entry as a pack stores them. They refer to data.
func BatchesOf(data []byte, accepted []commitlog.Applied) ([]pack.Batch, error) {
	var r logReader
	batches := make([]pack.Batch, len(accepted))
	for i := range accepted {
		a := &accepted[i]
		batches[i] = BatchOf(a)
		if err := r.complete(&batches[i], a, &commitlog.RecordBatch{FirstOffset: a.FirstOffset, Records: data}); err != nil {
			return nil, err
		}
	}
	return batches, nil
}
