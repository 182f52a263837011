import Base
import Glibc
import Processes
import Terminal

/// Downloads a file with curl, which knows the machine's proxies and certificates.
struct HTTPDownload: Sendable {
  struct Failure: Error, CustomStringConvertible {
    let description: String
  }

  let url: String
  /// Files with more endings are written beside it.
  let path: String

  private static let attempts = 3
  /// curl's exit codes for a transfer that has begun and broken off.
  private static let interruptions: Set<Int32> = [18, 56, 92]

  /// The status of the last response.
  var status: Int? {
    lines(".headers").last { $0.hasPrefix("HTTP/") }.flatMap {
      Int($0.split(separator: " ").dropFirst().first ?? "")
    }
  }

  /// The last value of a header in the responses, redirections included.
  func header(_ name: String) -> String? {
    lines(".headers").last { $0.lowercased().hasPrefix(name + ":") }
      .map { String($0.dropFirst(name.count + 1).drop { $0 == " " }) }
  }

  private func lines(_ ending: String) -> [Substring] {
    let bytes = (try? RegularFile.contents(of: path + ending, maximumBytes: 1 << 20)) ?? []
    return String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isNewline)
  }

  private var receivedBytes: UInt64 { UInt64((try? RegularFile(path).sizeBytes) ?? 0) }

  /// Continues a transfer that breaks off, twice. Gives up after 30 s without progress.
  func run(maximumBytes: Int, showingTo output: Output?) async throws {
    let progress = output.map { ProgressReporter(output: $0) }
    progress?.start()
    var code: Int32 = 0
    do {
      for _ in 0..<Self.attempts {
        code = try await attempt(maximumBytes, progress)
        if !Self.interruptions.contains(code) { break }
      }
    } catch {
      await progress?.finish()
      throw error
    }
    await progress?.finish()
    if code == 127 { throw Failure(description: "curl is not installed") }
    guard code == 0 else {
      throw Failure(description: String(lines(".log").last ?? "curl exited with \(code)"))
    }
  }

  private func attempt(_ maximumBytes: Int, _ progress: ProgressReporter?) async throws -> Int32 {
    // The address may have credentials, so it is not an argument.
    try Files.write(Array("url = \(JSONValue.string(url).text)\n".utf8), to: path + ".url")
    let arguments = [
      "curl", "--disable", "--config", path + ".url", "--output", path, "--dump-header",
      path + ".headers",
      "--fail", "--silent", "--show-error", "--location", "--globoff", "--proto", "=http,https",
      "--continue-at", "-",
      "--connect-timeout", "10", "--speed-time", "30", "--speed-limit", "10000", "--max-filesize",
      "\(maximumBytes)",
    ]
    let before = receivedBytes
    let child = try ChildProcess("/usr/bin/env", arguments, log: path + ".log", ownSession: false)
    while !child.hasEnded {
      guard (try? await Task.sleep(for: .milliseconds(50))) != nil, receivedBytes <= maximumBytes
      else {
        kill(child.pid, SIGKILL)
        _ = child.wait()
        try Task.checkCancellation()
        throw Failure(description: "it has more than \(Units.bytes(UInt64(maximumBytes)))")
      }
      let (received, length) = (receivedBytes, header("content-length").flatMap { UInt32($0) } ?? 0)
      progress?.update {
        ($0.filesTotal, $0.bytesDone, $0.bytesTotal) = (
          1, received, max(received, before + UInt64(length))
        )
      }
    }
    guard case .exited(let code) = child.wait() else { throw CancellationError() }
    return code
  }
}
