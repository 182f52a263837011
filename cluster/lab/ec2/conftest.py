import pytest

pytest.importorskip("moto", reason="needs the packages of 'make check WHAT=ec2'")
