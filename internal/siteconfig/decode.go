package siteconfig

import (
	"encoding"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strconv"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

// decode sets the fields of a struct that raw has. Its errors do not quote texts, which may be secrets.
func decode(raw rawItem, v reflect.Value) (first error) {
	fields := membersOf(v.Type())
	for _, key := range slices.Sorted(maps.Keys(raw)) {
		var err error
		if i := slices.IndexFunc(fields, func(f member) bool { return f.key == key }); i < 0 {
			var known []string
			for _, f := range fields {
				known = append(known, f.key)
			}
			err = unknownKey("setting", key, known)
		} else if err = decodeValue(raw[key], fields[i], v.FieldByIndex(fields[i].index)); err != nil {
			err = fmt.Errorf("%s: %w", key, err)
		}
		if first == nil { // the other settings are still needed to name the item
			first = err
		}
	}
	return first
}

func decodeValue(raw any, f member, v reflect.Value) error {
	switch to := v.Addr().Interface().(type) {
	case *[]netip.Prefix:
		return decodeNetworks(raw, to)
	case *netip.Prefix: // a floating address, whose prefix length has no default
		return decodeAddress(raw, to, `an IP address with a prefix length, such as "10.0.0.5/24"`)
	case *netip.Addr:
		return decodeAddress(raw, to, `an IP address, such as "10.0.0.5"`)
	case encoding.TextUnmarshaler:
		text, err := decodeText(raw)
		if err != nil {
			return err
		}
		return to.UnmarshalText([]byte(text))
	case *[]byte:
		text, err := decodeText(raw)
		if err == nil {
			*to, err = base64.StdEncoding.DecodeString(text)
		}
		return err
	}
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return decodeValue(raw, f, v.Elem())
	case reflect.Struct, reflect.Map:
		return decodeTable(raw, v)
	case reflect.Slice:
		return decodeList(raw, f, v)
	case reflect.String:
		text, err := decodeText(raw)
		v.SetString(text)
		return err
	case reflect.Bool:
		b, ok := raw.(bool)
		if v.SetBool(b); !ok {
			return errors.New("expected true or false, without quotes")
		}
		return nil
	}
	return decodeNumber(raw, f, v)
}

func decodeAddress(raw any, to encoding.TextUnmarshaler, expected string) error {
	if text, err := decodeText(raw); err != nil || to.UnmarshalText([]byte(text)) != nil {
		return errors.New("expected " + expected)
	}
	return nil
}

// decodeNetworks also accepts an address, as the network that has only that address.
func decodeNetworks(raw any, to *[]netip.Prefix) error {
	var texts []string
	if err := decodeList(raw, member{}, reflect.ValueOf(&texts).Elem()); err != nil {
		return err
	}
	*to = make([]netip.Prefix, len(texts))
	for i, text := range texts {
		if a, err := netip.ParseAddr(text); err == nil {
			(*to)[i] = netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen())
		} else if (*to)[i], err = netip.ParsePrefix(text); err != nil {
			return fmt.Errorf(`entry %d: expected an IP address or a network, such as "10.0.0.5" or "10.0.0.0/24"`, i+1)
		}
	}
	return nil
}

func decodeTable(raw any, v reflect.Value) error {
	settings, ok := raw.(rawItem)
	if !ok {
		return errors.New("expected a table, such as { key = value }")
	}
	if v.Kind() == reflect.Struct {
		v.Set(defaultOf(v.Type()))
		return decode(settings, v)
	}
	v.Set(reflect.MakeMap(v.Type()))
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		value := reflect.New(v.Type().Elem()).Elem()
		if err := decodeValue(settings[key], member{}, value); err != nil {
			return fmt.Errorf("%s: %w", quoteKey(key), err)
		}
		v.SetMapIndex(reflect.ValueOf(key), value)
	}
	return nil
}

func decodeList(raw any, f member, v reflect.Value) error {
	elements, ok := raw.([]any)
	if !ok {
		return errors.New("expected a list in square brackets")
	}
	v.Set(reflect.MakeSlice(v.Type(), len(elements), len(elements)))
	for i, element := range elements {
		if err := decodeValue(element, f, v.Index(i)); err != nil {
			return fmt.Errorf("entry %d: %w", i+1, err)
		}
	}
	return nil
}

func decodeText(raw any) (string, error) {
	if text, ok := raw.(string); ok {
		return text, nil
	}
	if binary, _ := raw.(rawItem); len(binary) == 1 {
		if text, ok := binary[binaryKey].(string); ok {
			b, err := base64.StdEncoding.DecodeString(text)
			return string(b), err
		}
	}
	return "", errors.New("expected a text in quotes")
}

func decodeNumber(raw any, f member, v reflect.Value) error {
	text := fmt.Sprint(raw)
	n, err := strconv.ParseUint(text, 10, 64)
	switch {
	case f.unit != 0 && text == "off":
		n = 0
	case f.unit != 0:
		d, err := config.ParseDuration(text)
		if err != nil {
			return err
		}
		if d < 0 || d%f.unit != 0 {
			return fmt.Errorf("%q is negative, or not a whole number of seconds", text)
		}
		n = uint64(d / f.unit)
	case err != nil && f.size:
		if n, err = config.ParseSize(text); err != nil {
			return err
		}
	case err != nil:
		return errors.New("expected a whole number that is not negative")
	}
	if !field.SetNumber(v, n) {
		return fmt.Errorf("%s is too large", text)
	}
	return nil
}
