package proxy

// Can is an earlier release's name for Availability.
//
// Deprecated: Use [Availability].
type Can = Availability
