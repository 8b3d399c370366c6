namespace: stead
name: cluster
version: 0.1.0
readme: README.md
authors: [The Stead project]
description: Installs and joins Stead nodes, and manages buckets, access keys and apps.
license: [Apache-2.0, MIT]
repository: https://github.com/stead-dc/stead
