package balance

// Leader is the policy of reading from the leader only. Its pickers choose no follower, so the caller falls
// back to the leader.
type Leader struct{}

// Name implements Policy.
func (Leader) Name() string { return NameLeader }

// Build implements Policy.
func (Leader) Build([]Candidate) Picker { return emptyPicker{} }

type emptyPicker struct{}

func (emptyPicker) Pick(string, func(string) bool) (int, bool) { return 0, false }
