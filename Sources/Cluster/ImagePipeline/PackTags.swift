import Messages

/// The tags of a pack, which has labels for all its files and exceptions for some.
extension ImageTags {
  public func labels(ofFile number: UInt32) -> [Label] {
    fileLabels.first { $0.numbers.contains(number) }?.labels ?? labels
  }

  /// The labels that the files with these pictures all have.
  public func labels(sharedBy pictures: [SearchablePicture]) -> [Label] {
    guard !fileLabels.isEmpty, let first = pictures.first else { return labels }
    return pictures.reduce(labels(ofFile: first.frame)) {
      $0.filter(labels(ofFile: $1.frame).contains)
    }
  }

  /// What they say about one file. Its name, size and instance UID are only in the shadows.
  public func narrowed(toFile number: UInt32) -> ImageTags {
    var tags = self
    (tags.labels, tags.fileBytes) = (labels(ofFile: number), 0)
    tags.instanceNumbers = []
    tags.places = nil
    tags.fileLabels = []
    tags.dicom?.instanceNumber = instanceNumbers.dropFirst(Int(number)).first ?? 0
    return tags
  }

  /// The tags after a change of labels.
  ///
  /// - Parameter file: nil changes all files. The names of patient and study always do.
  public func relabelled(by changes: [Label], file: UInt32? = nil) -> ImageTags {
    var tags = self
    guard !instanceNumbers.isEmpty else {
      tags.labels = labels.changed(by: changes)
      return tags
    }
    let forAll = changes.filter { file == nil || [Label.patient, Label.study].contains($0.key) }
    let exceptions = Set(fileLabels.flatMap(\.numbers))
    let others = (0..<UInt32(instanceNumbers.count)).filter { !exceptions.contains($0) }
    var groups: [[UInt8]: FileLabels] = [:]
    for group in fileLabels + [FileLabels(numbers: others, labels: labels)] {
      for (isNamed, numbers) in Dictionary(grouping: group.numbers, by: { $0 == file }) {
        let new = FileLabels(labels: group.labels.changed(by: isNamed ? changes : forAll))
        groups[new.encoded(), default: new].numbers += numbers
      }
    }
    let sorted = groups.values.map { FileLabels(numbers: $0.numbers.sorted(), labels: $0.labels) }
      .sorted { ($1.numbers.count, $0.numbers[0]) < ($0.numbers.count, $1.numbers[0]) }
    (tags.labels, tags.fileLabels) = (sorted[0].labels, Array(sorted.dropFirst()))
    return tags
  }

  /// ``fileLabels`` for other sites.
  var sharedFileLabels: [FileLabels] {
    var one = narrowed(toFile: 0)
    return fileLabels.map { group in
      one.labels = group.labels
      return FileLabels(numbers: group.numbers, labels: one.sharedLabels)
    }
  }
}
