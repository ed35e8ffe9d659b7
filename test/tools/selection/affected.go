package selection

import (
	"os"
	"path"
	"slices"
	"strings"
)

// AffectedPackages returns the packages whose tests c can affect: those that contain,
// embed or name a changed file, and those whose tests import or build such a package.
func (c *Change) AffectedPackages() (dirs []string, err error) {
	changed := map[string]bool{} // import paths of the packages that may behave differently
	for _, p := range c.packages {
		if changed[p.ImportPath], err = c.changesCode(p); err != nil {
			return nil, err
		}
	}
	reachesChange := func(p pkg) bool {
		return changed[p.ImportPath] || slices.ContainsFunc(p.Deps, func(dep string) bool { return changed[dep] })
	}
	for _, p := range c.packages {
		dir := Dir(p.ImportPath)
		changedTests, err := c.changesTests(p)
		if err != nil {
			return nil, err
		}
		uses := func(q pkg) bool {
			mayBuild := q.Name == "main" && isBelow(Dir(q.ImportPath), dir)
			return q.ImportPath == p.ImportPath || mayBuild || slices.Contains(p.TestImports, q.ImportPath) || slices.Contains(p.XTestImports, q.ImportPath)
		}
		if changedTests || slices.ContainsFunc(c.packages, func(q pkg) bool { return uses(q) && reachesChange(q) }) {
			dirs = append(dirs, dir)
		}
	}
	return dirs, nil
}

// changesCode reports whether c can change what p does for its importers.
func (c *Change) changesCode(p pkg) (bool, error) {
	var data []string
	for _, file := range c.Files {
		switch name := path.Base(file); {
		case name == "go.mod", name == "go.sum", name == "go.work", slices.Contains(p.paths(p.EmbedFiles), file):
			return true, nil
		case isTestFile(file), path.Ext(file) == ".md": // messages cite the manual, but do not read it
		case path.Dir(file) == "." && path.Ext(file) != ".go": // belongs to the repository, not the root package
			data = append(data, file)
		case path.Dir(file) == path.Clean(Dir(p.ImportPath)):
			return true, nil
		default:
			data = append(data, file)
		}
	}
	return namesData(p.paths(p.GoFiles), data)
}

// changesTests reports whether c changes a file that only the tests of p use.
func (c *Change) changesTests(p pkg) (bool, error) {
	dir := path.Clean(Dir(p.ImportPath))
	if c.Touches(dir+"/testdata") || slices.ContainsFunc(c.Files, func(file string) bool { return path.Dir(file) == dir && isTestFile(file) }) {
		return true, nil
	}
	return namesData(p.testFiles(), c.Files)
}

// namesData reports whether a string in sources ends with the base name of one of files,
// other than Go files. Such code may read the file.
func namesData(sources, files []string) (bool, error) {
	for _, source := range sources {
		text, err := os.ReadFile(source)
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(files, func(file string) bool {
			name := path.Base(file) + `"`
			return path.Ext(file) != ".go" && (strings.Contains(string(text), `"`+name) || strings.Contains(string(text), "/"+name))
		}) {
			return true, nil
		}
	}
	return false, nil
}
