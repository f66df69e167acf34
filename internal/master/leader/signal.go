package leader

// Signal wakes tasks. The zero value is ready to use.
type Signal struct{ subscribers []chan struct{} }

// Subscribe returns a channel for one task. It may be called only while the features are constructed.
func (s *Signal) Subscribe() <-chan struct{} {
	ch := make(chan struct{}, 1)
	s.subscribers = append(s.subscribers, ch)
	return ch
}

// Notify wakes all subscribers, and never blocks. A busy subscriber gets one wake-up afterwards.
func (s *Signal) Notify() {
	for _, ch := range s.subscribers {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}
