"""Makes the test files of every area importable by name. Import it first in a script that uses one outside pytest.

The areas cannot be packages, because helper modules such as `storage` and `compute` have the same names.
"""

import sys
from pathlib import Path

FOLDERS = sorted({file.parent for file in Path(__file__).parent.glob("*/test_*.py")})

sys.path.extend(str(folder) for folder in FOLDERS)
