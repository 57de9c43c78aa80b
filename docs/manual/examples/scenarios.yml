# Replays the files in scenarios/, and searches for faults that break them. Copy this file to
# .github/workflows/ and set two repository variables:
#
#   VERDICT_ARCHIVE_URL     where you keep verdict-VERSION-linux-x86_64.tar.gz
#   VERDICT_ARCHIVE_SHA256  its checksum
name: Scenarios

on: [push, pull_request]

permissions:
  contents: read

jobs:
  scenarios:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      URL: ${{ vars.VERDICT_ARCHIVE_URL }}
      SHA256: ${{ vars.VERDICT_ARCHIVE_SHA256 }}
    steps:
      - uses: actions/checkout@v4
      - name: Install verdict-sim
        run: |
          cd "$RUNNER_TEMP"
          curl --fail --silent --show-error --location --output verdict.tar.gz "$URL"
          echo "$SHA256  verdict.tar.gz" | sha256sum --check
          tar --extract --file verdict.tar.gz --strip-components 1
          echo "$PWD/bin" >> "$GITHUB_PATH"
      - name: Replay the scenarios
        run: |
          mkdir -p results
          for file in scenarios/*.toml; do
            name=results/$(basename "$file" .toml)
            verdict-sim replay "$file" --page "$name.html" --junit "$name.xml" && rm "$name.html" || code=$?
          done
          exit "${code:-0}"
      # The seeds are fixed, so a commit always gets the same result.
      - name: Add random faults to each scenario
        run: |
          for file in scenarios/*.toml; do
            # Such a file already has its violation, or chooses its own schedules.
            grep -Eq '^(expect *= *.violates|steps|within|explored|\[random|\[recorded)' "$file" && continue
            verdict-sim explore "$file" --seeds 1000 --save results || code=$?
          done
          exit "${code:-0}"
      - name: Upload the timelines and the counterexamples
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: scenario-failures
          path: results
