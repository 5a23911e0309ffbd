package defaults

// The default window of a stream of records, in the Go client and the commands.
const (
	// WindowBytes is as much as a proxy holds for one stream.
	WindowBytes = 8 << 20
	// WindowRecordBytes is what each record counts beside its own size. It bounds the number of tiny records, each of which
	// takes memory until it is acknowledged, and is in doubt if the stream breaks.
	WindowRecordBytes = 32
)
