package released

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"reflect"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/ashlarfs/ashlar"

// apiComparison finds the changes between two versions of the public packages that can break a
// program. It walks both versions in parallel from the exported names and resolves aliases. So a
// type may move to another package and leave an alias, and the fields and methods of an aliased
// internal type are checked like those of a public type.
type apiComparison struct {
	successors map[*types.TypeName]*types.TypeName // the new type for each old type of this module
	named      map[*types.TypeName]bool            // old types that programs can name
	breaks     []string
}

// apiBreaks lists the incompatible changes from each package of old to the package of now with
// the same index.
func apiBreaks(old, now []*types.Package) []string {
	c := &apiComparison{successors: map[*types.TypeName]*types.TypeName{}, named: map[*types.TypeName]bool{}}
	for _, pkg := range old {
		for _, name := range pkg.Scope().Names() {
			o, isType := pkg.Scope().Lookup(name).(*types.TypeName)
			if !isType || !o.Exported() {
				continue
			}
			if n, ok := types.Unalias(o.Type()).(*types.Named); ok {
				c.named[n.Obj()] = true
			}
		}
	}
	for i, pkg := range old {
		for _, name := range pkg.Scope().Names() {
			if o := pkg.Scope().Lookup(name); o.Exported() {
				c.declaration(pkg.Name()+"."+name, o, now[i].Scope().Lookup(name))
			}
		}
	}
	return c.breaks
}

func (c *apiComparison) breakf(name, format string, args ...any) {
	c.breaks = append(c.breaks, name+": "+fmt.Sprintf(format, args...))
}

// declaration compares a package-level name, a field or a method.
func (c *apiComparison) declaration(name string, old, now types.Object) {
	switch {
	case now == nil:
		c.breakf(name, "removed")
	case reflect.TypeOf(old) != reflect.TypeOf(now):
		c.breakf(name, "changed to another kind of declaration")
	case !c.same(old.Type(), now.Type()):
		c.breakf(name, "type changed from %s to %s", old.Type(), now.Type())
	default:
		if o, ok := old.(*types.Const); ok && !constant.Compare(o.Val(), token.EQL, now.(*types.Const).Val()) {
			c.breakf(name, "value changed from %s to %s", o.Val(), now.(*types.Const).Val())
		}
	}
}

// same reports whether now can stand wherever old stood.
func (c *apiComparison) same(old, now types.Type) bool {
	old, now = types.Unalias(old), types.Unalias(now)
	if reflect.TypeOf(old) != reflect.TypeOf(now) {
		return false
	}
	switch o := old.(type) {
	case *types.Basic:
		return o.Kind() == now.(*types.Basic).Kind()
	case *types.Pointer:
		return c.same(o.Elem(), now.(*types.Pointer).Elem())
	case *types.Slice:
		return c.same(o.Elem(), now.(*types.Slice).Elem())
	case *types.Array:
		n := now.(*types.Array)
		return o.Len() == n.Len() && c.same(o.Elem(), n.Elem())
	case *types.Chan:
		n := now.(*types.Chan)
		return o.Dir() == n.Dir() && c.same(o.Elem(), n.Elem())
	case *types.Map:
		n := now.(*types.Map)
		return c.same(o.Key(), n.Key()) && c.same(o.Elem(), n.Elem())
	case *types.TypeParam:
		return o.Index() == now.(*types.TypeParam).Index()
	case *types.Signature:
		n := now.(*types.Signature)
		return o.Variadic() == n.Variadic() && c.same(o.Params(), n.Params()) && c.same(o.Results(), n.Results())
	case *types.Tuple:
		return slices.EqualFunc(slices.Collect(o.Variables()), slices.Collect(now.(*types.Tuple).Variables()),
			func(a, b *types.Var) bool { return c.same(a.Type(), b.Type()) })
	case *types.Struct:
		return slices.EqualFunc(slices.Collect(o.Fields()), slices.Collect(now.(*types.Struct).Fields()),
			func(a, b *types.Var) bool { return a.Name() == b.Name() && c.same(a.Type(), b.Type()) })
	case *types.Interface:
		return slices.EqualFunc(slices.Collect(o.Methods()), slices.Collect(now.(*types.Interface).Methods()),
			func(a, b *types.Func) bool { return a.Name() == b.Name() && c.same(a.Type(), b.Type()) })
	case *types.Named:
		n := now.(*types.Named)
		return c.sameNamed(o.Origin(), n.Origin()) &&
			slices.EqualFunc(slices.Collect(o.TypeArgs().Types()), slices.Collect(n.TypeArgs().Types()), c.same)
	}
	return false
}

// sameNamed pairs an old type of this module with the first type that it meets in its place,
// and compares the members of the two. Every later use must meet the same type.
func (c *apiComparison) sameNamed(old, now *types.Named) bool {
	if pkg := old.Obj().Pkg(); pkg == nil || !strings.HasPrefix(pkg.Path(), module) {
		return old.Obj().String() == now.Obj().String()
	}
	if successor, ok := c.successors[old.Obj()]; ok {
		return successor == now.Obj()
	}
	c.successors[old.Obj()] = now.Obj()
	if c.opaque(old) {
		return true
	}
	name := old.Obj().Pkg().Name() + "." + old.Obj().Name()
	if s, ok := old.Underlying().(*types.Struct); ok {
		c.fields(name, s, now)
	} else if !c.same(old.Underlying(), now.Underlying()) {
		c.breakf(name, "underlying type changed from %s to %s", old.Underlying(), now.Underlying())
	}
	for m := range types.NewMethodSet(types.NewPointer(old)).Methods() {
		if m.Obj().Exported() {
			addressable := types.NewMethodSet(old).Lookup(nil, m.Obj().Name()) == nil
			found, _, _ := types.LookupFieldOrMethod(now, addressable, nil, m.Obj().Name())
			c.declaration(name+"."+m.Obj().Name(), m.Obj(), found)
		}
	}
	return true
}

// opaque reports whether a type is a handle that the public packages pass to internal ones: it has
// private state and no public name. Its members are not part of the API.
func (c *apiComparison) opaque(old *types.Named) bool {
	s, ok := old.Underlying().(*types.Struct)
	return ok && !c.named[old.Obj()] && slices.ContainsFunc(slices.Collect(s.Fields()), func(f *types.Var) bool { return !f.Exported() })
}

// fields compares the exported fields of a struct, and their names in JSON.
func (c *apiComparison) fields(name string, old *types.Struct, named *types.Named) {
	now, ok := named.Underlying().(*types.Struct)
	if !ok {
		c.breakf(name, "no longer a struct")
		return
	}
	if types.Comparable(old) && !types.Comparable(now) {
		c.breakf(name, "no longer comparable")
	}
	fields := slices.Collect(now.Fields())
	for i := range old.NumFields() {
		f := old.Field(i)
		if !f.Exported() {
			if s, ok := f.Type().Underlying().(*types.Struct); ok && f.Embedded() {
				c.promotedFields(name, s, named)
			}
			continue
		}
		at := slices.IndexFunc(fields, func(v *types.Var) bool { return v.Name() == f.Name() })
		if at < 0 {
			c.breakf(name+"."+f.Name(), "removed")
			continue
		}
		c.declaration(name+"."+f.Name(), f, fields[at])
		if was, is := jsonName(old.Tag(i)), jsonName(now.Tag(at)); was != is {
			c.breakf(name+"."+f.Name(), "JSON name changed from %q to %q", was, is)
		}
	}
}

// promotedFields compares the fields that a struct has through an unexported embedded struct.
func (c *apiComparison) promotedFields(name string, embedded *types.Struct, now *types.Named) {
	for f := range embedded.Fields() {
		if f.Exported() {
			found, _, _ := types.LookupFieldOrMethod(now, true, nil, f.Name())
			c.declaration(name+"."+f.Name(), f, found)
		}
	}
}

func jsonName(tag string) string {
	name, _, _ := strings.Cut(reflect.StructTag(tag).Get("json"), ",")
	return name
}

// checkedPackages type-checks sources in memory. It is a types.Importer.
type checkedPackages map[string]*types.Package

func (p checkedPackages) Import(path string) (*types.Package, error) { return p[path], nil }

// checkSDK type-checks a public package that may use an internal package at the given path.
func checkSDK(t *testing.T, internalPath, internal, public string) []*types.Package {
	t.Helper()
	checked := checkedPackages{}
	check := func(path, source string) *types.Package {
		fset := token.NewFileSet()
		f, err := parser.ParseFile(fset, path, source, 0)
		if err != nil {
			t.Fatal(err)
		}
		if checked[path], err = (&types.Config{Importer: checked}).Check(path, fset, []*ast.File{f}, nil); err != nil {
			t.Fatal(err)
		}
		return checked[path]
	}
	check(module+internalPath, "package in; type unused int; const Used = 0; "+internal)
	return []*types.Package{check(module+"/sdk", fmt.Sprintf("package sdk; import %q; const _ = in.Used; %s", module+internalPath, public))}
}

func TestAPIComparisonResolvesAliases(t *testing.T) {
	const (
		status = "type Status struct{ Nodes int `json:\"nodes\"` }; func (Status) OK() bool { return true }; "
		alias  = "type Status = in.Status; "
		target = "type Target struct{ Name string }; "
		rest   = "const Max = 3; func Get() (Target, Status) { panic(0) }"
	)
	replace := func(s, from, to string) string { return strings.Replace(s, from, to, 1) }
	old := checkSDK(t, "/internal/in", status, alias+target+rest)
	for _, c := range []struct{ name, internal, public, want string }{
		{"internal package moved", status, alias + target + rest, ""},
		{"type moved and renamed behind an alias", status + "type Record struct{ Name string; ID int }", alias + "type Target = in.Record; " + rest, ""},
		{"field of an alias renamed", replace(status, "Nodes", "Machines"), alias + target + rest, "in.Status.Nodes: removed"},
		{"JSON name changed", replace(status, "nodes", "n"), alias + target + rest, "in.Status.Nodes: JSON name changed"},
		{"field type changed", replace(status, "int", "uint"), alias + target + rest, "in.Status.Nodes: type changed"},
		{"method needs a pointer", replace(status, "(Status)", "(*Status)"), alias + target + rest, "in.Status.OK: removed"},
		{"type no longer comparable", status, alias + replace(target, "string", "string; IDs []int") + rest, "sdk.Target: no longer comparable"},
		{"one type split in two", status + target, alias + target + replace(rest, "(Target", "(in.Target"), "sdk.Target: type changed"},
		{"constant changed", status, alias + target + replace(rest, "3", "4"), "sdk.Max: value changed"},
		{"function removed", status, alias + target + replace(rest, "Get", "get"), "sdk.Get: removed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := strings.Join(apiBreaks(old, checkSDK(t, "/internal/sys/in", c.internal, c.public)), "\n")
			if (got == "") != (c.want == "") || !strings.HasPrefix(got, c.want) {
				t.Errorf("breaks: %q, want %q", got, c.want)
			}
		})
	}
}
