package balance

// NewLeastRequestBy is NewLeastRequest with a repeatable source of random numbers.
func NewLeastRequestBy(random func() uint64) *LeastRequest { return &LeastRequest{random: random} }
