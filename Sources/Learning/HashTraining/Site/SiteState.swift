import Base
import Campaigns
import DeepHash
import Foundation

/// The files that a trainer keeps for one campaign. Each has a header and vectors.
struct SiteState {
  private let path: String
  private let terms: String
  private let maximumBytes: Int

  init(_ plan: CampaignPlan, in workFolder: String) throws {
    path = "\(workFolder)/\(plan.terms.name)"
    terms = plan.terms.digest.hex
    maximumBytes = 12 * plan.parameterCount + 1 << 20
    if try Runtime.disk.createDirectory(path) { try Runtime.disk.synchronizeDirectory(workFolder) }
    try AtomicFile.removeTemporaryFiles(in: path)
  }

  func names() throws -> [String] { try Runtime.disk.listDirectory(path) }

  func remove(_ name: String) throws { try Runtime.disk.remove("\(path)/\(name)") }

  /// Replaces a file atomically and durably.
  func write(_ header: some Encodable, _ vectors: [String: [Float]] = [:], to name: String) throws {
    let text = String(decoding: try JSONEncoder().encode(header), as: UTF8.self)
    var writer = SafetensorsWriter(metadata: ["header": text, "digest": digest(text, vectors)])
    for (name, values) in vectors {
      writer.add(Tensor(shape: [values.count], elements: values), named: name)
    }
    try Runtime.disk.write(writer.encoded(), to: "\(path)/\(name)")
  }

  /// Reads a file, or returns nil if it is missing or damaged, or belongs to other terms. Training
  /// can continue without any of the files.
  func read<Header: Decodable>(
    _ name: String, as _: Header.Type
  ) -> (header: Header, vectors: [String: [Float]])? {
    guard let bytes = try? Runtime.disk.read("\(path)/\(name)", maximumBytes: maximumBytes),
      let file = try? Safetensors(bytes: bytes), let text = file.metadata["header"]
    else { return nil }
    var vectors: [String: [Float]] = [:]
    for entry in file.entries { vectors[entry.name] = try? file.tensor(named: entry.name).elements }
    guard file.metadata["digest"] == digest(text, vectors),
      let header = try? JSONDecoder().decode(Header.self, from: Data(text.utf8))
    else { return nil }
    return (header, vectors)
  }

  /// Returns the stored cohort, or an empty one.
  func cohort() throws -> Cohort {
    guard try Runtime.disk.contains("\(path)/\(Cohort.file)") else { return Cohort() }
    let bytes = try Runtime.disk.read("\(path)/\(Cohort.file)", maximumBytes: 64 << 20)
    guard let cohort = try? JSONDecoder().decode(Cohort.self, from: Data(bytes)) else {
      throw SiteError.unreadable(
        what: "the list of earlier pictures", reason: "leave the campaign, and accept it again")
    }
    return cohort
  }

  func write(_ cohort: Cohort) throws {
    try Runtime.disk.write(Array(try JSONEncoder().encode(cohort)), to: "\(path)/\(Cohort.file)")
  }

  private func digest(_ header: String, _ vectors: [String: [Float]]) -> String {
    TrainingRun.digest(terms + header, vectors.map { ($0.key, $0.value) })
  }
}
