package console

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
)

// wasKey is the hidden field with the values that an edit form had when it was opened. The command gets
// only the fields that differ from them, so it keeps what somebody else has changed meanwhile.
const wasKey = "was"

// objectKey is the entry of wasKey that identifies the object whose values the form has shown.
const objectKey = "-object"

// selectorKey is the entry of wasKey that names the flags whose values have selected that object.
const selectorKey = "-selector"

// namedObject returns the values of the fields that name the object of an edit form.
func namedObject(c *Command, values, was url.Values) string {
	var names []string
	for i, field := range slices.Concat(c.Args, c.Flags) {
		key := flagKey(field.Name)
		if i < len(c.Args) {
			key = argKey(i)
		}
		if (i < len(c.Args) || field.Selects) && !was.Has(field.Name) {
			names = append(names, unquoted(strings.Join(strings.Fields(strings.Join(values[key], " ")), " ")))
		}
	}
	return strings.Join(names, "/")
}

// selectors returns the filled fields among the flags that select an object.
func selectors(c *Command, values url.Values) (names []string) {
	for _, field := range c.Flags {
		if field.Selects && strings.TrimSpace(strings.Join(values[flagKey(field.Name)], "")) != "" {
			names = append(names, field.Name)
		}
	}
	return names
}

// checkSelected refuses an edit form whose selecting flag was emptied. Its command would apply the values of
// one rule or owner to another.
func checkSelected(c *Command, values url.Values) error {
	was, _ := url.ParseQuery(values.Get(wasKey)) // see formerValues
	if !was.Has(selectorKey) || len(selectors(c, values)) > 0 {
		return nil
	}
	return fmt.Errorf("the field %s cannot be empty: it is not a setting, but selects whose settings this form changes", was.Get(selectorKey))
}

// withCurrentValues adds the current settings of the object that a link names to the link's parameters.
// It adds nothing if the object does not exist, or if the cluster does not respond.
func (v *pageView) withCurrentValues(c *Command, given url.Values) url.Values {
	values := maps.Clone(given)
	values.Del(wasKey)
	if v.loadState(); !c.Edits || !v.hasLeader() {
		return values
	}
	f := v.form(c, values, nil)
	call := Call{Name: c.Name, Args: f.call.Args, Flags: f.call.Flags, Status: v.known.Status, Gateways: v.known.Gateways}
	ctx, cancel := context.WithTimeout(v.r.Context(), confirmTimeout)
	defer cancel()
	now, was := v.conf.Commands.Current(ctx, call), url.Values{}
	for _, in := range f.Inputs {
		value, known := now[in.Name]
		if !known {
			continue
		}
		if was.Set(in.Name, value); values.Has(in.Key) {
			continue
		}
		lines := []string{value}
		if in.List {
			lines = strings.Split(value, "\n")
		}
		for _, line := range lines {
			values.Add(in.Key, quoted(line))
		}
	}
	if len(was) > 0 {
		was.Set(objectKey, namedObject(c, values, was))
		was[selectorKey] = selectors(c, values)
		values.Set(wasKey, was.Encode())
	}
	return values
}

// formerValues decodes the field wasKey. It returns nil unless the form edits an object. If the user has named
// another object, the former values are empty, so that the command gets every value that the form shows.
func formerValues(c *Command, values url.Values) map[string]string {
	decoded, _ := url.ParseQuery(values.Get(wasKey)) // a value that cannot be read counts as changed
	if !c.Edits || len(decoded) == 0 {
		return nil
	}
	was, same := map[string]string{}, !decoded.Has(objectKey) || decoded.Get(objectKey) == namedObject(c, values, decoded)
	decoded.Del(objectKey)
	decoded.Del(selectorKey)
	for name := range decoded {
		if was[name] = ""; same {
			was[name] = decoded.Get(name)
		}
	}
	return was
}

// edit adapts an input to a form that shows current values, and returns what was typed.
func (in *input) edit(was map[string]string, isArg bool, typed string) string {
	if _, in.Edited = was[in.Name]; !in.Edited {
		in.Fixed = (isArg || in.Selects) && typed != "" && !strings.Contains(typed, "\n")
		return typed
	}
	in.Required, in.Default = in.Required && isArg, ""
	if slices.Equal(in.Choices, []string{"true", "false"}) {
		if in.Switch, in.Choices = true, nil; typed == "" {
			return "false"
		}
	}
	return typed
}
