package election

// Quorum returns the size of the smallest majority of that many voters.
func Quorum(voters int) int { return voters/2 + 1 }
