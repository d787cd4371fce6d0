"""What trials and machines share: folders, object storage, base models, stop requests and finished trials."""
