package kubernetes

import (
	"bytes"
	"io"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// An object holds the fields of a StatefulSet, Service or PodDisruptionBudget
// that the tests read.
type object struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		Replicas int
		Template struct {
			Metadata struct{ Labels map[string]string }
			Spec     struct{ Containers []container }
		}

		ClusterIP                string `yaml:"clusterIP"`
		PublishNotReadyAddresses bool   `yaml:"publishNotReadyAddresses"`
		Selector                 map[string]any
		Ports                    []struct {
			Port       string
			TargetPort string `yaml:"targetPort"`
		}

		MaxUnavailable int `yaml:"maxUnavailable"`
	}
}

type container struct {
	Command []string
	Env     []envVar
	Ports   []struct {
		Name          string
		ContainerPort int `yaml:"containerPort"`
	}
	ReadinessProbe struct {
		InitialDelaySeconds int `yaml:"initialDelaySeconds"`
		Exec                struct{ Command []string }
	} `yaml:"readinessProbe"`
	Resources struct{ Limits struct{ Memory string } }
}

type envVar struct {
	Name, Value string
	ValueFrom   struct {
		SecretKeyRef struct{ Name, Key string } `yaml:"secretKeyRef"`
	} `yaml:"valueFrom"`
}

// findObject returns the manifest's object of the given kind and name.
func findObject(t *testing.T, kind, name string) object {
	t.Helper()
	decoder := yaml.NewDecoder(bytes.NewReader(readDoc(t, "kubernetes.yaml")))
	for {
		var o object
		switch err := decoder.Decode(&o); {
		case err == io.EOF:
			t.Fatalf("the manifest has no %s %q", kind, name)
		case err != nil:
			t.Fatal(err)
		case o.Kind == kind && o.Metadata.Name == name:
			return o
		}
	}
}

func redisContainer(t *testing.T) container {
	t.Helper()
	return findObject(t, "StatefulSet", "locks").Spec.Template.Spec.Containers[0]
}

func readDoc(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile("../../../docs/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// findInManual returns the first match of pattern in docs/servers.md, followed
// by its submatches.
func findInManual(t *testing.T, pattern string) []string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(string(readDoc(t, "servers.md")))
	if match == nil {
		t.Fatalf("nothing in servers.md matches %s", pattern)
	}
	return match
}

// resolveEnv returns the variables that the kubelet would set if the Secret
// that the manual creates held password.
func resolveEnv(t *testing.T, vars []envVar, password string) map[string]string {
	t.Helper()
	secret := findInManual(t, `kubectl create secret generic (\S+) --from-file=(\w+)=`)
	env := map[string]string{}
	for _, v := range vars {
		switch ref := v.ValueFrom.SecretKeyRef; {
		case ref.Name == "":
			env[v.Name] = expand(v.Value, env)
		case ref.Name == secret[1] && ref.Key == secret[2]:
			env[v.Name] = password
		default:
			t.Fatalf("%s refers to %+v, which the manual does not create", v.Name, ref)
		}
	}
	return env
}

// expand replaces each $(NAME) in text with its value in env, as the kubelet
// does in commands and variables.
func expand(text string, env map[string]string) string {
	for name, value := range env {
		text = strings.ReplaceAll(text, "$("+name+")", value)
	}
	return text
}

// clientURLs returns the node list that the manual gives to clients.
func clientURLs(t *testing.T, password string) (urls []*url.URL) {
	t.Helper()
	var client container
	if err := yaml.Unmarshal([]byte(findInManual(t, "(?s)```yaml\n(.*?)```")[1]), &client); err != nil {
		t.Fatal(err)
	}
	for text := range strings.SplitSeq(resolveEnv(t, client.Env, password)["REDLOCK_NODES"], ",") {
		u, err := url.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		urls = append(urls, u)
	}
	return urls
}
