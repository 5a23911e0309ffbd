package record

// AppendKeyRecord appends a stored record to a log.v1.GetKeyResponse or ReadKeyResponse.
//
// Deprecated: Use [Times.AppendKeyRecord], which can also add the record's times.
func AppendKeyRecord(b, rec []byte, offset Offset) []byte {
	return Times{}.AppendKeyRecord(b, rec, offset)
}
