package policy

import (
	"bytes"
	"encoding/json"
	"strconv"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

// depthMax is the deepest nesting of objects and arrays. A valid policy needs 6 levels.
const depthMax = 8

var errJSON = malformed("This policy contains invalid Json")

// decode returns the JSON object in a text. Numbers and Booleans become strings. Unlike
// json.Unmarshal, it refuses a repeated name, which would silently replace a condition.
func decode(text []byte) (map[string]any, error) {
	if !utf8.Valid(text) { // The policy is stored and returned as it is.
		return nil, malformed("Policies must be encoded in UTF-8")
	}
	text = bytes.TrimSpace(textenc.Decode(text))
	if !bytes.HasPrefix(text, []byte("{")) {
		return nil, malformed("Policies must be valid JSON and the first byte must be '{'")
	}
	if !json.Valid(text) {
		return nil, errJSON
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	value, err := decodeValue(d, 0)
	object, _ := value.(map[string]any)
	return object, err
}

func decodeValue(d *json.Decoder, depth int) (any, error) {
	token, err := d.Token()
	if err != nil || depth > depthMax {
		return nil, errJSON
	}
	switch t := token.(type) {
	case json.Number:
		return t.String(), nil
	case bool:
		return strconv.FormatBool(t), nil
	case json.Delim:
		items := []any{} // of an object, names and values alternate
		for d.More() {
			item, err := decodeValue(d, depth+1)
			if err != nil {
				return nil, err
			}
			items = append(items, item)
		}
		if _, err := d.Token(); err != nil {
			return nil, errJSON
		}
		if t == '[' {
			return items, nil
		}
		object := map[string]any{}
		for i := 0; i+1 < len(items); i += 2 {
			name, _ := items[i].(string)
			if _, ok := object[name]; ok {
				return nil, malformed("The policy repeats the element %q", name)
			}
			object[name] = items[i+1]
		}
		return object, nil
	}
	return token, nil
}

// list returns the items of an array, or any other value as the only item.
func list(value any) []any {
	if items, ok := value.([]any); ok {
		return items
	}
	return []any{value}
}

// stringList returns a string or an array of strings. It returns nil for anything else.
func stringList(value any) (out []string) {
	for _, item := range list(value) {
		text, ok := item.(string)
		if !ok {
			return nil
		}
		out = append(out, text)
	}
	return out
}
