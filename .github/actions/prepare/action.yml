name: Prepare the runner
description: Installs Python, and makes room for the environments.
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v5
      with:
        python-version-file: .python-version
    # PyTorch's default build brings several gigabytes of CUDA libraries.
    - name: Remove tools that the tests do not use
      shell: bash
      run: sudo rm -rf /usr/share/dotnet /usr/local/lib/android /opt/ghc
