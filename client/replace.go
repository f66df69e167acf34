package client

// ReplaceWithRestored renames a restored file over a live file. Unless widenAccess is set, it fails with a
// [WideningError] if the restored file gives a user more access than the live file does.
func (v *Volume) ReplaceWithRestored(restored, name string, widenAccess bool) error {
	if !widenAccess {
		a, err := v.find(v.ctx, restored, false)
		if err != nil {
			return pathError("restore", restored, err)
		}
		live, err := v.find(v.ctx, name, false)
		change := ""
		if err == nil {
			change, err = v.widening(&a, &live)
		}
		if change != "" {
			err = &WideningError{Files: []WidenedFile{{name, change}}}
		}
		if unlessGone(err) != nil {
			return pathError("restore", name, err)
		}
	}
	return v.Rename(restored, name)
}
