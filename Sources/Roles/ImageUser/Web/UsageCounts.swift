import Base
import Enrollment
import RPC

/// Counts the use of the page in each month (UTC). The file has lines of month, event and count.
final class UsageCounts: Sendable {
  enum Event: String, CaseIterable {
    case pageSearch = "page"
    case pacsSearch = "pacs"
    case opened
    case useful
    case notUseful = "not-useful"
  }

  private let path: String
  private let writing = AdmissionGate(name: "monthly counts", places: 1, bytes: 1, queueLimit: 256)
  private let months: Locked<[String: [Event: Int]]>

  /// Skips damaged lines. Blocks on the disk.
  init(path: String) throws {
    self.path = path
    let bytes =
      try PrivateFile.isThere(path)
      ? PrivateFile.read(path, maximumBytes: 1 << 20, secret: false) : []
    var stored: [String: [Event: Int]] = [:]
    for line in String(decoding: bytes, as: UTF8.self).split(separator: "\n") {
      let words = line.split(separator: " ").map(String.init)
      guard words.count == 3, let event = Event(rawValue: words[1]), let count = UInt32(words[2])
      else { continue }
      stored[words[0], default: [:]][event] = Int(count)
    }
    months = Locked(stored)
  }

  /// Returns when the count is on stable storage. After an error, the next call stores it.
  func count(_ event: Event, insteadOf earlier: Event? = nil, at milliseconds: UInt64) async throws
  {
    let month = String(timeText(milliseconds: milliseconds).prefix("YYYY-MM".count))
    months.withLock { months in
      months[month, default: [:]][event, default: 0] += 1
      if let earlier, let count = months[month]?[earlier], count > 0 {
        months[month]?[earlier] = count - 1
      }
    }
    let place = try await writing.enter()
    defer { place.leave() }
    let lines = months.withLock { $0 }.flatMap { month, counts in
      counts.map { "\(month) \($0.key.rawValue) \($0.value)\n" }
    }
    try await offload { [path] in
      try PrivateFile.write(Array(lines.sorted().joined().utf8), to: path)
    }
  }

  /// The latest month first.
  var rows: [JSONObject] {
    months.withLock { $0 }.sorted { $0.key > $1.key }.map { month, counts in
      var row: JSONObject = ["month": .string(month)]
      for event in Event.allCases { row[event.rawValue] = JSONValue(counts[event] ?? 0) }
      return row
    }
  }
}
