import ArgumentParser
import Base
import Glibc

@main
struct SimulatorCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "sfmedir-simulator",
    abstract: "Run a whole cluster under faults in simulated time, once for each seed.",
    discussion: """
      The daemons and commands of two sites run on simulated clocks, disks and network. With the \
      same program, a seed always gives the same run (docs/design/rpc.md#simulation).

      EXAMPLE
        sfmedir-simulator --seeds 200
        sfmedir-simulator --from 4711 --trace
        sfmedir-simulator isolated-primary --trace

      Exit codes: 0 all promises have held; 1 a seed has a violation; 64 usage.
      """)

  @Argument(help: "A random run, or a fixed story.") var scenario = Scenario(argument: "random")!
  @Option(name: [.long, .customLong("seed")], help: "The first seed.") var from: UInt32 = 1
  @Option(help: "The number of seeds.") var seeds: UInt32 = 1
  @Option(help: "The number of runs at a time (default: one for each processor).") var jobs: UInt8?
  @Flag(help: "Print all commands, faults and log messages.") var trace = false
  @Flag(help: "Run each seed twice, and compare the traces.") var twice = false
  @Flag(help: "Continue after a violation.") var keepGoing = false

  private static let shownLines = 60
  private static let shownEarlierFaults = 8
  /// The names of the planted faults in this build. `cluster/lab/simulation` fills this list in its
  /// copy of the sources.
  private static let plantedFaults: [String] = []
  private static let plantedFault = getenv("SFMEDIR_PLANTED").map { String(cString: $0) } ?? ""

  func validate() throws {
    guard seeds > 0, jobs != 0 else { throw ValidationError("--seeds and --jobs must not be 0") }
    guard Self.plantedFault.isEmpty || Self.plantedFaults.contains(Self.plantedFault) else {
      throw ValidationError(
        "this build has no planted fault '\(Self.plantedFault)' (docs/design/rpc.md#simulation)")
    }
  }

  func run() throws {
    Self.restartWithFixedEnvironment()
    Run.prepare(scenario)
    var waiting = (0..<UInt64(seeds) * (twice ? 2 : 1))[...]
    var running: [pid_t: Run] = [:]
    var fingerprints: [UInt64: String] = [:]
    var totals: [String: Int64] = [:]
    var failed: Set<UInt64> = []
    repeat {
      while running.count < jobs.map(Int.init) ?? sysconf(Int32(_SC_NPROCESSORS_CONF)),
        failed.isEmpty || keepGoing, let next = waiting.popFirst()
      {
        let run = try Run(scenario, seed: UInt64(from) + next / (twice ? 2 : 1))
        running[run.pid] = run
      }
      var status: Int32 = 0
      guard let report = running.removeValue(forKey: wait(&status))?.report(status: status) else {
        break
      }
      let first = fingerprints.updateValue(report.fingerprint, forKey: report.seed)
      if first == nil { totals.merge(report.counts, uniquingKeysWith: +) }
      let differs = first != nil && first != report.fingerprint
      let violation = differs ? "simulator: two runs differ" : report.violation
      if !violation.isEmpty { failed.insert(report.seed) }
      show(report, violation: violation)
    } while true
    // The totals would push the trace of a violation off the screen.
    if failed.isEmpty || keepGoing { printTotals(totals) }
    printVerdict(seeds: fingerprints.count, violations: failed.count)
    if !failed.isEmpty { throw ExitCode.failure }
  }

  /// Executes this program again with an environment that makes runs repeatable, unless it has that
  /// environment already. A restart is needed because Swift chooses the order of sets and
  /// dictionaries before `main` runs.
  private static func restartWithFixedEnvironment() {
    guard getenv("SWIFT_DETERMINISTIC_HASHING") == nil else { return }
    setenv("SWIFT_DETERMINISTIC_HASHING", "1", 1)
    setenv("OPENBLAS_NUM_THREADS", "1", 1)
    // The machine's order of TLS groups would change the simulated packets, and so the run.
    setenv("OPENSSL_CONF", "/dev/null", 1)
    // Without these settings, a seventh of the time goes to malloc(3) and its page faults.
    let tunables = ["tcache_count=65535", "top_pad=16777216", "mmap_threshold=16777216"]
    setenv("GLIBC_TUNABLES", tunables.map { "glibc.malloc.\($0)" }.joined(separator: ":"), 1)
    execv("/proc/self/exe", CommandLine.unsafeArgv)
    fatalError("cannot start this program again: error \(errno)")
  }

  private func show(_ report: Run.Report, violation: String) {
    let count = trace ? .max : violation.isEmpty || keepGoing ? 0 : Self.shownLines
    let faults = report.trace.dropLast(count).filter { count > 0 && $0.contains("  FAULT ") }
    for line in faults.suffix(Self.shownEarlierFaults) { print(line) }
    if !faults.isEmpty { print("     ...") }
    for line in report.trace.suffix(count) { print(line) }
    guard !violation.isEmpty else { return }
    print("seed \(report.seed): \(violation)")
    let setting = Self.plantedFault.isEmpty ? "" : "SFMEDIR_PLANTED='\(Self.plantedFault)' "
    let program = CommandLine.arguments[0]
    print("  again: \(setting)\(program) \(scenario.name) --from \(report.seed) --trace")
    fflush(nil)
  }

  private func printTotals(_ totals: [String: Int64]) {
    let groups = Dictionary(grouping: totals.sorted { $0.key < $1.key }) {
      $0.key.prefix { $0 != ":" }
    }
    for (group, counts) in groups.sorted(by: { $0.key < $1.key }) {
      print(group == "simulated" ? group : "\(group): \(counts.map(\.value).reduce(0, +))")
      for (name, count) in counts {
        let gap = String(repeating: " ", count: max(0, 11 - "\(count)".count))
        print("\(gap)\(count) \(name.dropFirst(group.count + 1))")
      }
    }
  }

  private func printVerdict(seeds: Int, violations: Int) {
    var usage = rusage()
    getrusage(RUSAGE_CHILDREN.rawValue, &usage)
    let seconds = usage.ru_utime.tv_sec + usage.ru_stime.tv_sec
    let flaw = twice ? "a violation or two different traces" : "a violation"
    print("\(violations) of \(seeds) seeds have \(flaw); \(seconds) s of processor time")
  }
}
