import pytest

pytest.importorskip("torch", reason="needs the packages of 'make check WHAT=paper'")
