package record

// Field numbers of log.v1.ConsumeResponse for a stream that has with_batches.
const (
	consumeResponseRecords    = 9
	consumeResponseDoneTokens = 10
)

// AppendBatchedRecord is t.AppendConsumeResponse for a response with many records. It appends as many bytes.
func (t Times) AppendBatchedRecord(b, rec []byte, offset Offset) []byte {
	var buf [maxTimesBytes]byte
	return appendRecordField(b, consumeResponseRecords, rec, offset, t.appendFields(buf[:0], rec))
}

// AppendBatchedDone is AppendDone for a response with many records. Only the first of them may have skipped any.
func AppendBatchedDone(b []byte, done *Mark, skipped uint64) []byte {
	b = appendTokenField(b, consumeResponseDoneTokens, done)
	if skipped == 0 {
		return b
	}
	return appendNumber(b, consumeResponseSkipped, skipped)
}
