import Base
import Dicom
import HTTP
import RPC

/// The route that arranges the slices of a client's files as volumes. It stores nothing.
///
/// The client sends the headers, so the plan fits exactly the bytes that it has, also if they are
/// converted, pseudonymised or former versions.
struct VolumeRoutes {
  let context: RequestContext

  private static let maximumHeaderBytes: UInt64 = 64 << 20
  private static let maximumBodyBytes = 2 << 30
  private static let malformed = Problem(
    400, "Each header must follow a line of JSON with its name, its bytes and its content.")

  func plan() async throws -> HTTPResponse {
    _ = try context.parameters([])
    let files = try await readFiles()
    let slices = files.reduce(0) { $0 + $1.slices.count }
    let memory = try await context.web.files.enter(
      sizeBytes: slices << 10, for: context.site.person)
    defer { memory.leave() }
    let json: JSONObject = try await compute {
      [
        "files": .list(files.map(\.json)),
        "stacks": .list(VolumePlan(files).stacks.map { $0.json(files) }),
      ]
    }
    return HTTPResponse(json: json)
  }

  private func readFiles() async throws -> [VolumeFile] {
    var body = UploadBody(context.request.body)
    var files: [VolumeFile] = []
    var weight = 0
    var bodyBytes = 0
    while let line = try await Self.reading({ try await body.line() }) {
      let fields = try JSONFields(line, keys: ["name", "bytes", "content"])
      let name = try fields.text("name", bytes: 1...64)
      let count = Int(try fields.number("bytes", in: 0...Self.maximumHeaderBytes))
      let content =
        fields.has("content")
        ? Int(try fields.number("content", in: 0...1 << 32)) : -1 - files.count
      // Parsed attributes take far more memory than their bytes.
      let memory = try await context.web.files.enter(sizeBytes: 8 * count, for: context.site.person)
      defer { memory.leave() }
      var header: [UInt8] = []
      while header.count < count {
        header += try await Self.reading { try await body.read(limit: count - header.count) }
      }
      let file = try await compute { [header, index = files.count] in
        do {
          let object = try DicomObject(prefix: header)
          return try VolumeFile(object, index: index, name: name, content: content)
        } catch { throw Problem(422, "The file \(name) is damaged: \(error).") }
      }
      files.append(file)
      // The tables of values stay in memory too.
      weight +=
        file.slices.count + file.scales.flatMap(\.pieces).map(\.table.count).reduce(0, +) / 256
      bodyBytes += count
      guard weight <= VolumeFile.maximumSlices, bodyBytes <= Self.maximumBodyBytes else {
        throw Problem(
          413, "A series has at most \(VolumeFile.maximumSlices) slices, and 2 GiB of headers.")
      }
    }
    guard !files.isEmpty else { throw Self.malformed }
    return files
  }

  /// Replaces the problems of ``UploadBody``, which speak of uploads.
  private static func reading<Value>(_ read: () async throws -> Value) async throws -> Value {
    do { return try await read() } catch is Problem { throw malformed }
  }
}

extension JSONValue {
  /// Creates a list of numbers without rounding them.
  fileprivate init(exact numbers: [Double]) { self = .array(numbers.map(JSONValue.number)) }

  fileprivate init(exact vector: PatientVector) {
    self.init(exact: [vector.x, vector.y, vector.z])
  }
}

extension VolumeFile {
  fileprivate var json: JSONObject {
    [
      "columns": JSONValue(columns), "rows": JSONValue(rows), "frames": JSONValue(frames),
      "bits_allocated": JSONValue(bitsAllocated), "bits_stored": JSONValue(bitsStored),
      "signed": .bool(isSigned), "plain": .bool(isPlain), "scales": .list(scales.map(\.json)),
    ]
  }
}

extension ValueScale {
  fileprivate var json: JSONObject {
    let listed = pieces.map { piece -> JSONObject in
      [
        "first": .number(piece.first), "last": .number(piece.last), "slope": .number(piece.slope),
        "intercept": .number(piece.intercept), "table": JSONValue(exact: piece.table),
      ]
    }
    return [
      "unit": .string(unit), "precise_factor": .number(preciseFactor), "pieces": .list(listed),
    ]
  }
}

extension VolumeStack {
  fileprivate func json(_ files: [VolumeFile]) -> JSONObject {
    [
      "columns": JSONValue(size.x), "rows": JSONValue(size.y), "frames": JSONValue(slices.count),
      "first": .string(files.name(of: slices[0])), "colour": .bool(isColour),
      "localizer": .bool(isLocalizer), "positions": .array(positions.map { JSONValue(exact: $0) }),
      "steps": .array((planeSteps + [sliceStep].compactMap { $0 }).map { JSONValue(exact: $0) }),
      "problem": .string(problem), "faults": JSONValue(faults), "remarks": JSONValue(remarks),
      "volumes": .list(volumes.map(json(ofVolume:))),
    ]
  }

  private func json(ofVolume volume: [Int]) -> JSONObject {
    var stated = JSONObject()
    for fact in Repetition.Fact.described {
      let values = Set(volume.map { slices[$0].repetition.facts[fact] })
      guard values.count == 1 || facts.contains(fact) else { continue }
      switch slices[volume[0]].repetition.facts[fact] {
      case .number(let number): stated[fact.rawValue] = .number(number)
      case .text(let text): stated[fact.rawValue] = .string(text)
      // Each vendor has other axes for its gradients.
      case .numbers, nil: break
      }
    }
    let sources = volume.map { at -> JSONValue in
      let slice = slices[at]
      let numbers = [slice.file, slice.frame, slice.left, slice.top, slice.scale]
      return .array(numbers.map { JSONValue($0) })
    }
    return ["facts": .object(stated), "slices": .array(sources)]
  }
}
