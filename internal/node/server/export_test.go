package server

// ClientsToReconnect returns how many clients will be told to reconnect when another node leads.
func (s *Server) ClientsToReconnect() (n int) {
	s.clients.mu.Lock()
	defer s.clients.mu.Unlock()
	for _, due := range s.clients.all {
		if due {
			n++
		}
	}
	return n
}

// InFlight returns how many reads have begun and not ended.
func (r *Readers) InFlight() int64 { return r.calls.Load() }
