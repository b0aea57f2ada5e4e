kind: Source
name: remote
connector: files
options: { path: /proc/self/cwd/data }
labels: { site: remote }
