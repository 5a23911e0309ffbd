package mirror

import "github.com/logd-io/logd/internal/replica/state/entry"

// Patterns selects topics by name, as the setting topics does.
type Patterns = entry.Patterns
