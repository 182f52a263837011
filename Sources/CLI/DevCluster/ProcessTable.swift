import Base
import Glibc
import Terminal

/// The identity of a process, which stays unique even if its process id is reused.
package struct ProcessIdentity: Sendable, Equatable {
  package let pid: pid_t
  /// The start time in clock ticks since boot (field 22 of /proc/PID/stat).
  let startTicks: UInt64
  /// The kernel's id for the current boot.
  let bootID: String

  package var json: JSONObject {
    [
      "pid": JSONValue(pid), "start_ticks": JSONValue(startTicks), "boot_id": .string(bootID),
    ]
  }

  init(pid: pid_t, startTicks: UInt64, bootID: String) {
    self.pid = pid
    self.startTicks = startTicks
    self.bootID = bootID
  }

  init?(_ object: JSONObject) {
    // kill(2) would interpret 0 and negative numbers as process groups, and 1 is never a daemon of
    // ours.
    guard let pid = object.integer("pid").flatMap(pid_t.init(exactly:)), pid > 1,
      let ticks = object.integer("start_ticks").flatMap(UInt64.init(exactly:)),
      let bootID = object.string("boot_id")
    else { return nil }
    self.init(pid: pid, startTicks: ticks, bootID: bootID)
  }
}

/// Finds, measures and signals the processes of this machine, through /proc.
package enum ProcessTable {
  /// The state and start time from /proc/PID/stat. The command name may contain spaces and
  /// brackets, so fields are counted from the last closing bracket.
  static func parse(stat line: String) -> (state: Character, startTicks: UInt64)? {
    guard let bracket = line.lastIndex(of: ")") else { return nil }
    let fields = line[line.index(after: bracket)...].split(separator: " ")
    // The state is field 3 of the line, the start time field 22.
    guard fields.count > 19, let state = fields[0].first, let ticks = UInt64(fields[19]) else {
      return nil
    }
    return (state, ticks)
  }

  /// The user and system time that a process and its children have used, in seconds.
  package static func processorSeconds(of pid: pid_t) -> Double {
    let pids = ((try? Runtime.disk.names(in: "/proc")) ?? []).compactMap { pid_t($0) }
    let ticks = pids.reduce(0 as UInt64) { sum, other in
      guard let line = try? text("/proc/\(other)/stat"), let bracket = line.lastIndex(of: ")")
      else { return sum }
      // `fields` starts with field 3 of the line. Field 4 is the parent. Fields 14 to 17 are the
      // times of the process and of its ended children.
      let fields = line[line.index(after: bracket)...].split(separator: " ")
      guard fields.count > 14, other == pid || pid_t(fields[1]) == pid else { return sum }
      return fields[11...14].compactMap { UInt64($0) }.reduce(sum, +)
    }
    return Double(ticks) / Double(max(1, sysconf(Int32(_SC_CLK_TCK))))
  }

  package static var processorCount: Int { max(1, sysconf(Int32(_SC_NPROCESSORS_ONLN))) }

  package static func text(_ path: String) throws(DiskError) -> String {
    String(decoding: try Runtime.disk.read(path, maximumBytes: 1 << 20), as: UTF8.self)
  }

  static func bootID() -> String {
    let text = (try? text("/proc/sys/kernel/random/boot_id")) ?? ""
    return String(text.prefix { !$0.isWhitespace })
  }

  /// Returns the identity of a process, or nil if it does not exist or all its threads have ended.
  package static func identity(of pid: pid_t) -> ProcessIdentity? {
    guard let line = try? text("/proc/\(pid)/stat"), let (state, ticks) = parse(stat: line),
      state != "X"
    else { return nil }
    // The main thread may end first. The others still hold the files, locks and ports.
    if state == "Z", (try? Runtime.disk.names(in: "/proc/\(pid)/task").count) ?? 0 <= 1 {
      return nil
    }
    return ProcessIdentity(pid: pid, startTicks: ticks, bootID: bootID())
  }

  static func isRunning(_ process: ProcessIdentity) -> Bool {
    if identity(of: process.pid) == process { return true }
    // Reap the process if it is a child of this command.
    var status: Int32 = 0
    _ = waitpid(process.pid, &status, WNOHANG)
    return false
  }

  /// Sends a signal to a process, unless it has ended or its process id now belongs to another.
  package static func signal(_ process: ProcessIdentity, _ number: Int32) throws(DiskError) {
    guard isRunning(process) else { return }
    guard kill(process.pid, number) == 0 || errno == ESRCH else {
      throw DiskError(.signal, "process \(process.pid)")
    }
  }
}
