package certwatch

import "time"

// LookEvery sets the time between two checks of the files. Call it before Run.
func (w *Watcher) LookEvery(d time.Duration) { w.every = d }
