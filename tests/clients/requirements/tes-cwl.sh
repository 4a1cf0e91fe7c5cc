# shellcheck shell=bash
# The rdflib that cwl-tes requires builds only with a setuptools that still has 2to3.
grep -E '^(setuptools|wheel)==' tes-cwl.txt | uv pip install --quiet --requirement -
uv pip install --quiet --no-deps --requirement tes-cwl.txt \
    --no-build-isolation-package rdflib --no-build-isolation-package rdflib-jsonld
