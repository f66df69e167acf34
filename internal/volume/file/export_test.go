package file

// HoldInBackground keeps a file's state until the returned function is called, as background work does.
func (h *Handle) HoldInBackground() func() {
	h.i.fs.files.mu.Lock()
	defer h.i.fs.files.mu.Unlock()
	h.i.opens.count(Direct, 1)
	return func() { h.i.letGo(Direct) }
}
