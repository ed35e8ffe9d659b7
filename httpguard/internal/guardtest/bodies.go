package guardtest

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// EncodedBody is a request body with its Content-Type and Content-Encoding. It is an alias, so that
// go vet accepts literals without field names.
type EncodedBody = struct{ ContentType, Encoding, Body string }

func Post(p EncodedBody, target string) *http.Request {
	r := httptest.NewRequest("POST", target, strings.NewReader(p.Body))
	for name, value := range map[string]string{"User": "u1", "Content-Type": p.ContentType, "Content-Encoding": p.Encoding} {
		if value != "" {
			r.Header.Set(name, value)
		}
	}
	return r
}

func compress(t testing.TB, w interface {
	io.WriteCloser
	Reset(io.Writer)
}, text string) string {
	t.Helper()
	var b bytes.Buffer
	w.Reset(&b)
	if _, err := io.WriteString(w, text); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func Gzipped(t testing.TB, text string, level int) string {
	t.Helper()
	w, err := gzip.NewWriterLevel(nil, level)
	if err != nil {
		t.Fatal(err)
	}
	w.Name = fmt.Sprint("level ", level) // vary the gzip header, as file names and timestamps do
	return compress(t, w, text)
}

func Deflated(t testing.TB, text string) (wrapped, bare string) {
	t.Helper()
	w, err := flate.NewWriter(nil, 9)
	if err != nil {
		t.Fatal(err)
	}
	return compress(t, zlib.NewWriter(nil), text), compress(t, w, text)
}

// EquivalentBodies returns groups of equivalent request bodies in different encodings.
// Bodies in different groups are not equivalent.
func EquivalentBodies(t testing.TB) map[string][]EncodedBody {
	upload := func(text, boundary, skuId string) EncodedBody {
		return EncodedBody{"multipart/form-data; boundary=" + boundary, "", fmt.Sprintf(text, strings.Trim(boundary, `"`), skuId)}
	}
	const order, form = `{"skuId":1,"count":2}`, "application/x-www-form-urlencoded"
	wrapped, bare := Deflated(t, order)
	return map[string][]EncodedBody{
		"JSON": {
			{"application/json", "", order},
			{"application/json; charset=utf-8", "", "{\r\n  \"count\": 2,\r\n  \"skuId\": 1\r\n}\r\n"},
			{`application/json;charset="UTF-8"`, "", "\ufeff" + order},
			{"application/json; utf-8", "", `{"count":2,"skuId":1}`},
			{"application/json", "UTF-8", `{"count":2,"skuId":1}`},
			{"application/json", "gzip", Gzipped(t, order, 1)},
			{"application/json", "GZIP", Gzipped(t, "\ufeff"+order, 9)},
			{"application/json", "x-gzip, identity", Gzipped(t, order, 0)},
			{"application/json", "deflate", wrapped},
			{"application/json", "deflate", bare},
			{"application/json", "deflate, gzip", Gzipped(t, wrapped, 5)},
			{"application/json", "gzip", order}, // decompressed by outer middleware
		},
		"other JSON": {{"application/json", "", `{"skuId":1,"count":3}`}, {"application/json", "gzip", Gzipped(t, `{"count":3,"skuId":1}`, 5)}},
		"a form": {
			{form, "", "skuId=a+b&note=%C3%A9*~&tag=1&tag=2"},
			{form + "; charset=UTF-8", "", "tag=1&note=%c3%a9%2A%7E&tag=2&skuId=a%20b"},
			{form, "gzip", Gzipped(t, "note=%C3%A9*~&skuId=a+b&tag=1&tag=2&", 5)},
			{form + "; utf-8", "utf-8", "note=%C3%A9*~&skuId=a+b&tag=1&tag=2&"},
		},
		"a form with its values in another order": {{form, "", "skuId=a+b&note=%C3%A9*~&tag=2&tag=1"}},
		"a form with a plus":                      {{form, "", "skuId=a%2Bb&note=%C3%A9*~&tag=1&tag=2"}},
		"malformed form":                          {{form, "", `{"discount":"5%"}`}},
		"JSON labeled as a form":                  {{form, "", `{"phone":"+49"}`}},
		"other JSON labeled as a form":            {{form, "", `{"phone":" 49"}`}},
		"an upload": {
			upload(uploadOfBrowser, "----WebKitFormBoundaryA1B2C3", "1"),
			upload(uploadOfBrowser, "------------------------d74496d66958873e", "1"), // curl
			upload(uploadOfBrowser, "4f1c0e3a", "1"),                                 // Python
			upload(uploadOfNet, `"c94d6a3e-8a1d-4f2e"`, "1"),
			upload(uploadOfOkHTTP, "1f1a", "1"),
			{"multipart/form-data; boundary=text", "UTF-8", fmt.Sprintf(uploadOfBrowser, "text", "1")},
			{"multipart/form-data; boundary=zip", "gzip", Gzipped(t, fmt.Sprintf(uploadOfBrowser, "zip", "1"), 5)},
		},
		"another upload": {upload(uploadOfBrowser, "1f1a", "2"), upload(uploadOfNet, "1f1b", "2")},
		"an upload of another file": {{"multipart/form-data; boundary=x", "",
			strings.Replace(fmt.Sprintf(uploadOfBrowser, "x", "1"), "bytes", "bites", 1)}},
		"an upload under another name": {{"multipart/form-data; boundary=x", "",
			strings.Replace(fmt.Sprintf(uploadOfBrowser, "x", "1"), "é.txt", "e.txt", 1)}},
		"an upload in another order": {{"multipart/form-data; boundary=x", "", "--x\r\n" +
			"Content-Disposition: form-data; name=\"file\"; filename=\"é.txt\"\r\nContent-Type: text/plain\r\n\r\nbytes\r\n\r\n--x\r\n" +
			"Content-Disposition: form-data; name=\"skuId\"\r\n\r\n1\r\n--x--\r\n"}},
		"a truncated upload": {{"multipart/form-data; boundary=x", "", "--x\r\nContent-Disposition: form-data; name=\"skuId\"\r\n\r\n1"}},
		"parts with JSON in them": {
			{"multipart/related; boundary=x", "", "--x\r\nContent-Type: application/json; charset=utf-8\r\n\r\n{\"a\": 1, \"b\": 2}\r\n--x--"},
			{"multipart/related; boundary=y", "", "--y\r\nContent-Type: application/json; charset=UTF-8\r\n\r\n{\"b\":2,\"a\":1}\r\n--y--"},
		},
		"a file with JSON in it":    {{"multipart/form-data; boundary=x", "", fmt.Sprintf(fileOfJSON, `{"a":1}`)}},
		"a file with the same JSON": {{"multipart/form-data; boundary=x", "", fmt.Sprintf(fileOfJSON, `{"a": 1}`)}},
		"nested multipart": {
			{"multipart/mixed; boundary=x", "", "--x\r\nContent-Type: multipart/mixed; boundary=in\r\n\r\n--in\r\n\r\na\r\n--in--\r\n--x--"},
			{"multipart/mixed; boundary=y", "", "--y\r\nContent-Type: multipart/mixed; boundary=on\r\n\r\n--on\r\n\r\na\r\n--on--\r\n--y--"},
		},
		"no parts":      {{"multipart/mixed; boundary=x", "", "--x--\r\n"}, {"multipart/mixed; boundary=y", "", "--y--"}},
		"text":          {{"text/plain", "", "one tea"}, {"text/plain; charset=utf-8", "gzip", Gzipped(t, "one tea", 5)}},
		"text in UTF-8": {{"text/plain", "", "\ufeffone tea"}},
	}
}

// UploadRequest returns a request with one file and a random boundary.
func UploadRequest(t *testing.T) *http.Request {
	var body strings.Builder
	form := multipart.NewWriter(&body)
	file, err := form.CreateFormFile("file", "receipt.txt")
	if err != nil {
		t.Fatal(err)
	}
	file.Write([]byte("one book"))
	form.Close()
	return Post(EncodedBody{form.FormDataContentType(), "", body.String()}, "/orders")
}

// The upload templates encode a form with one field and one file as different
// clients do. Their arguments are the boundary and the field value.
const (
	uploadOfBrowser = "--%[1]s\r\nContent-Disposition: form-data; name=\"skuId\"\r\n\r\n%[2]s\r\n" +
		"--%[1]s\r\nContent-Disposition: form-data; name=\"file\"; filename=\"é.txt\"\r\nContent-Type: text/plain\r\n\r\nbytes\r\n\r\n--%[1]s--\r\n"
	uploadOfNet = "--%[1]s\r\nContent-Disposition: form-data; name=skuId\r\n\r\n%[2]s\r\n" +
		"--%[1]s\r\nContent-Type: text/plain\r\nContent-Disposition: form-data; name=file; filename*=utf-8''%%C3%%A9.txt\r\n\r\nbytes\r\n\r\n--%[1]s--\r\n"
	uploadOfOkHTTP = "--%[1]s\r\nContent-Disposition: form-data; name=\"skuId\"\r\nContent-Length: 1\r\n\r\n%[2]s\r\n" +
		"--%[1]s\r\nContent-Disposition: form-data; name=\"file\"; filename=\"é.txt\"\r\nContent-Type: text/plain\r\n" +
		"Content-Transfer-Encoding: binary\r\nContent-Length: 7\r\n\r\nbytes\r\n\r\n--%[1]s--"
	fileOfJSON = "--x\r\nContent-Disposition: form-data; name=f; filename=a.json\r\nContent-Type: application/json\r\n\r\n%s\r\n--x--"
)
