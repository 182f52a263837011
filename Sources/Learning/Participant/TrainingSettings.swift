import Base
import Campaigns
import DaemonSupport

/// The table `[training]` of a participant's configuration.
struct TrainingSettings: Sendable {
  /// The setup of the trainer, with the work folder of the campaign's trainer.
  let setup: TrainerSetup
  let hours: DailyHours
  /// The seed of the first consent to a campaign, or nil for a random one.
  let seed: UInt64?
  /// The folder that has a subfolder for each accepted campaign and for each trainer.
  let folder: String

  /// Whether the table `[training]` exists. Without it, a site takes part only in campaigns for
  /// heads.
  var trainsNetworks: Bool { !setup.pictures.isEmpty }

  init(_ file: ConfigurationFile, stateDirectory: String) throws(ConfigurationError) {
    let table = try file.table("training")
    let pictures = file.has("training") ? try table.absolutePath("pictures") : ""
    guard pictures.isEmpty || !stateDirectory.pathParts.starts(with: pictures.pathParts) else {
      throw table.invalid("pictures", "contains state_directory, whose key the trainer could read")
    }
    let labels = try table.table("labels")
    var classes: [String: String] = [:]
    for key in labels.keys where key != "attribute" && key != "file" {
      classes[key] = try labels.string(key)
    }
    folder = "\(stateDirectory)/federation"
    setup = TrainerSetup(
      pictures: pictures, labels: try Self.source(labels), classOfLabel: classes,
      workFolder: "\(folder)/trainer",
      cores: try table.integer("cores", default: 1, in: TrainerSetup.coreRange),
      memoryMiB: try table.integer("memory_mib", default: 2048, in: 256...(1 << 20)))
    let range = try table.string("hours", default: "always")
    guard let hours = DailyHours(range) else {
      throw table.invalid(
        "hours", "is '\(range)'; write \"always\" or a range like \"20:00-06:00\"")
    }
    self.hours = hours
    seed = try table.optionalString("seed").map { text throws(ConfigurationError) in
      guard let seed = UInt64(text) else {
        throw table.invalid("seed", "must be a decimal number below 2^64, in quotes")
      }
      return seed
    }
  }

  private static func source(_ labels: ConfigurationTable) throws(ConfigurationError)
    -> TrainerSetup.LabelSource
  {
    let word = try labels.string("attribute", default: "folder")
    if word == "csv" { return .csv(file: try labels.string("file")) }
    guard !labels.has("file") else { throw labels.invalid("file", "needs attribute = \"csv\"") }
    if word == "folder" { return .folder }
    let numbers = word.split(separator: ",", omittingEmptySubsequences: false).map {
      $0.count == 4 ? UInt16($0, radix: 16) : nil
    }
    guard numbers.count == 2, let group = numbers[0], let element = numbers[1] else {
      throw labels.invalid(
        "attribute", "is '\(word)'; write \"folder\", \"csv\" or a DICOM tag like \"0008,1080\"")
    }
    return .attribute(group: group, element: element)
  }
}
