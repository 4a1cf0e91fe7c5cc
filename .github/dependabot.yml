version: 2
updates:
  - package-ecosystem: cargo
    directories: [/]
    schedule:
      interval: monthly
  - package-ecosystem: npm
    directories: [/api/web, /tests/web]
    schedule:
      interval: monthly
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/make]
    schedule:
      interval: monthly
