package relay

// NoTopics returns the error for a leader without topics.
//
// Deprecated: Use [TooOld].
func NoTopics(leader string) error { return TooOld(leader) }

// NoJobs returns the error for a leader without log.v1.Jobs.
//
// Deprecated: Use [TooOld].
func NoJobs(leader string) error { return TooOld(leader) }

// NoKeys returns the error for a leader without log.v1.Keys.
//
// Deprecated: Use [TooOld].
func NoKeys(leader string) error { return TooOld(leader) }
