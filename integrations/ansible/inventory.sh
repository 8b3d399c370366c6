#!/bin/sh
exec stead inventory "$@"
