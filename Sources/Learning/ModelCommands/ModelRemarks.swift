import DeepHash
import HashTraining

extension ModelFile {
  /// Returns warnings for people who evaluate this model on a folder of pictures. Each gives a
  /// reason why the scores may mislead, for instance that the model was trained on the test
  /// pictures.
  ///
  /// `split` is how the folder's pictures are split into training and test pictures, and `dataset`
  /// is the name of the folder.
  package func remarks(split: SplitProtocol, of folder: PictureFolder, dataset: String) -> [String]
  {
    if let codeSpace = metadata[Field.codeSpace], metadata[Field.dataset] != dataset {
      // It was trained on several data sets, so its classes and digest differ from this folder's.
      return [
        "it was trained on the classes of \(codeSpace); its training may include these test "
          + "pictures if they were split differently"
      ]
    }
    var remarks: [String] = []
    if let own = self.split, own != split {
      remarks.append(
        "it was trained on the \(own.rawValue) split; with another split, its training "
          + "includes test pictures"
      )
    } else if self.split != nil && metadata[Field.splitDigest] == nil {
      remarks.append(
        "it does not say which pictures it was trained on; its training may include these "
          + "test pictures"
      )
    } else if let own = metadata[Field.splitDigest], own != folder.splitDigest {
      remarks.append(
        "it was trained on other pictures or on another split; its training may include these "
          + "test pictures"
      )
    }
    remarks += ancestors.compactMap { $0.remark(of: folder, dataset: dataset) }
    if let own = metadata[Field.dataset], own != dataset {
      remarks.append("it was trained on '\(own)', but this is '\(dataset)'")
    }
    if !classes.isEmpty && classes != folder.classes {
      remarks.append(
        "it was trained on the classes \(classes.joined(separator: ", ")), but these are "
          + folder.classes.joined(separator: ", "))
    }
    return remarks
  }
}

extension ModelFile.Ancestor {
  /// A remark if the initial network had learned from the same pictures with another split.
  func remark(of folder: PictureFolder, dataset: String) -> String? {
    if self.dataset.isEmpty {
      return
        "its initial network does not say what it was trained on; that training may include "
        + "these test pictures"
    }
    guard self.dataset == dataset, splitDigest != folder.splitDigest else { return nil }
    return "its initial network was trained on '\(dataset)' with another split"
      + (split.isEmpty ? "" : " (\(split))") + "; that training may include these test pictures"
  }
}
