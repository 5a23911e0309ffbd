package certwatch

import "time"

// SetCheckInterval sets the time between two checks of the files. Call it before Run.
func (w *Watcher) SetCheckInterval(d time.Duration) { w.interval = d }
